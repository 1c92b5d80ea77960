"""A garbage collection that a test with threads can rely on."""
import gc


def collect_garbage() -> None:
    """`gc.collect()` does nothing while another thread collects, and that one may have begun before
    the garbage existed.  So wait for two full collections."""
    def count() -> int:
        return gc.get_stats()[-1]['collections']
    goal = count() + 2
    while count() < goal:
        gc.collect()
