"""How far the system's clock has moved away from `node.now` (docs/design/restores.md, "When the
clock steps").  All values are seconds."""

LASTING = 600.0                 # for which a step must last, so that a brief wrong jump is harmless
LARGEST = 86400.0               # a larger step waits for a restart: tids can never go back
NOISE = 1.0                     # a smaller change is no step


class SystemClock:
    """`node.now + step` is the system's time.  `node.now + followed` is the time to record, which
    is never before `node.now`.  Timers use neither."""

    def __init__(self) -> None:
        self.step = 0.0
        self.followed = 0.0
        self._steady_step = 0.0
        self._steady_since = 0.0

    def observe(self, now: float, step: float) -> None:
        self.step = step
        if abs(step - self._steady_step) > NOISE:
            self._steady_step = step
            self._steady_since = now
        change = max(0.0, step) - self.followed
        has_lasted = now - self._steady_since >= LASTING
        # A correction counts at once: a single commit would make the wrong step permanent.
        if change < -NOISE or (has_lasted and NOISE < change <= LARGEST):
            self.followed = max(0.0, step)

    def will_follow(self) -> bool:
        """Return whether the present step is one that `followed` takes up once it has lasted."""
        return NOISE < self.step - self.followed <= LARGEST
