# make run    a local cluster in the foreground, until Ctrl-C; what it stores is kept in $(DIR)
# make run TLS=yes    the same with certificates, which are made for it
# make test   the tests that need only Python; `make test ARGS=neo/tests/protocol` selects others
# make test-all     also the rest, with MariaDB, S3, Chromium and Zope; asks before it installs them
# make test-long    only the long ones, with all their cases: `make test-all` takes a sample
# make check  what to run before each commit; `make lint` and `make types` are parts of it
# make check-workflows    actionlint on .github/workflows; micromamba installs it
# make test-python PYTHON=3.15    every test with another interpreter: a version, or its path
# make test-posix   ZODB's suites in an interpreter without Linux's extras, as root
# make rehearsal    the manual's commands on bare machines, as root; PARTS='install zeo' for some
# make release-check    all that a release must pass, as root; it takes hours, and resumes
# make bench-applications    small applications on this checkout, the previous release and ZEO
# make bench-release    the rows of docs/speed.md on this checkout and the previous release, as root
# make docs   the manual as a site with search: open build/docs/index.html
# make dist   a wheel and an sdist in dist/
# make image  the container image `neo`; ENGINE=docker builds it without Podman
# `make run` and `make test` need only Python 3.13 or later, make and git.

VENV = .venv
DIR = var
ARGS =
EXTRA = test
ENGINE = podman
LINTERS = .venv-actionlint
VERSIONS = neo/setup/files/tested.txt
INSTALL = $(VENV)/bin/python -m pip install --quiet --disable-pip-version-check -c $(VERSIONS)
PYTEST = $(VENV)/bin/python -m pytest -q --dist worksteal
POSIX_TESTS = neo/tests/posix/tls_suites.py neo/tests/runtime/test_threaded*.py \
    neo/tests/zodb/test_suites.py neo/tests/zodb/test_blobs.py neo/tests/zodb/test_interrupts.py
GEVENT_TESTS = neo/tests/posix/tls_suites.py neo/tests/zodb/test_blobs.py \
    $(addprefix neo/tests/zodb/test_suites.py::Test,Conflicts Undo States Threads)
STRIPPED = $(VENV)/bin/python -m neo.tests.posix.interpreter
POSIX_PYTEST = pytest -q -k 'not (MariaDB or BothDatabases)'

export PREFERRED_PYTHON := python$(shell cat .python-version)
# pip's cache is outside the checkout.
export PIP_NO_CACHE_DIR = 1
# Each process would compile each module again.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: run test test-all test-long test-python rehearsal release-check check lint types \
    bench-applications bench-release test-posix check-workflows install docs dist image clean

run: $(VENV)/.installed
	@exec $(VENV)/bin/python -m neo.scripts.neosimple --storages 2 --replicas 1 \
	    --self-test --dir $(DIR) $(if $(filter yes,$(TLS)),--tls)

# Many tests wait more than they compute, so there are more processes than cores.
test: $(VENV)/.installed-quick
	$(PYTEST) -n $(or $(JOBS),3) $(or $(ARGS),--quick)

test-all: $(VENV)/.installed-test
	$(PYTEST) -n $(or $(JOBS),5) $(ARGS)

test-long: $(VENV)/.installed-test
	NEO_TEST_CASES=all $(PYTEST) -n $(or $(JOBS),5) -m 'long or release' $(ARGS)

test-posix: $(VENV)/.installed-test
	$(STRIPPED) $(POSIX_PYTEST) $(or $(ARGS),$(POSIX_TESTS))
	$(STRIPPED) --gevent $(POSIX_PYTEST) $(or $(ARGS),$(GEVENT_TESTS))

test-python:
	tools/test-python $(PYTHON) $(ARGS)

rehearsal: $(VENV)/.installed-test
	$(VENV)/bin/python tools/rehearsal $(PARTS)

release-check:
	tools/release-check $(PARTS)

bench-applications: $(VENV)/.installed-applications
	$(VENV)/bin/python tools/bench --applications $(ARGS)

bench-release: $(VENV)/.installed-test
	$(VENV)/bin/python tools/bench --release --resume .release-check/speed.json $(ARGS)

check: $(VENV)/.installed-check
	$(VENV)/bin/python tools/check

lint: $(VENV)/.installed-check
	$(VENV)/bin/python -m ruff check .

types: $(VENV)/.installed-check
	$(VENV)/bin/python -m mypy

check-workflows: $(LINTERS)/bin/actionlint
	$< -shellcheck $(LINTERS)/bin/shellcheck .github/workflows/*.yml

install: $(VENV)/.installed

docs: $(VENV)/.installed
	$(INSTALL) --editable '.[docs]'
	rm -rf build/docs
	$(VENV)/bin/python -m sphinx --quiet --fail-on-warning docs build/docs
	@echo "Open build/docs/index.html in a browser"

dist: $(VENV)/.installed
	$(INSTALL) build twine
	rm -rf dist
	$(VENV)/bin/python -m build --quiet
	$(VENV)/bin/python -m twine check --strict dist/*

image:
	BUILDAH_FORMAT=docker $(ENGINE) build -t neo -f deploy/container/Containerfile .

$(LINTERS)/bin/actionlint:
	micromamba create --quiet --yes --prefix "$(abspath $(LINTERS))" --channel conda-forge \
	    actionlint shellcheck

# Stamps: nothing is installed again until one of these files changes.
$(VENV)/.installed: pyproject.toml $(VERSIONS) tools/make-venv
	tools/make-venv $(VENV)
	$(INSTALL) --editable '.[tls]'
	@touch $@

$(VENV)/.installed-quick $(VENV)/.installed-check: $(VENV)/.installed-%: pyproject.toml $(VERSIONS) \
    tools/make-venv
	tools/make-venv $(VENV)
	$(INSTALL) --no-compile --prefer-binary --editable '.[$*]'
	@touch $(VENV)/.installed $(VENV)/.installed-quick $@

$(VENV)/.installed-test: pyproject.toml $(VERSIONS) tools/make-venv tools/install-packages \
    tools/install-programs tools/install-mariadb tools/install-s3-servers tools/install-helm \
    tools/install-with-uv
	tools/make-venv $(VENV)
	tools/install-programs $(VENV)
	tools/install-mariadb $(VENV)
	tools/install-s3-servers $(VENV)
	tools/install-helm $(VENV)
	tools/install-with-uv $(VENV) -c $(VERSIONS) --editable '.[$(EXTRA)]'
	@touch $(VENV)/.installed $(VENV)/.installed-quick $(VENV)/.installed-check $@

$(VENV)/.installed-applications: $(VENV)/.installed-test
	tools/install-with-uv $(VENV) -c $(VERSIONS) --editable '.[applications]'
	@touch $@

clean:
	rm -rf $(VENV) $(LINTERS) .venv-3* build dist *.egg-info .pytest_cache .ruff_cache .hypothesis
