# make run    a local cluster in the foreground, until Ctrl-C; what it stores is kept in $(DIR)
# make run TLS=yes    the same with certificates, which are made for it
# make test   the tests; `make test ARGS=neo/tests/protocol` for some of them
# make test-long    those that it leaves out: more random seeds, and the benchmark tool
# make check  what to run before each commit
# make test-python PYTHON=3.14    every test with another interpreter: a version, or its path
# make rehearsal    the manual's commands on bare machines, as root; PARTS='install sites' for some
# make docs   the manual as a site with search: open build/docs/index.html
# make dist   a wheel and an sdist in dist/
# Nothing is needed but Debian or Ubuntu with python3 >= 3.11, make and git.

VENV = .venv
DIR = var
ARGS = neo/tests
# Many tests wait more than they compute.
JOBS = 4
EXTRA = test
VERSIONS = neo/setup/files/tested.txt
INSTALL = $(VENV)/bin/python -m pip install --quiet --disable-pip-version-check -c $(VERSIONS)

.PHONY: run test test-long test-python rehearsal check install docs dist clean

run: $(VENV)/.installed
	@exec $(VENV)/bin/python -m neo.scripts.neosimple --storages 2 --replicas 1 \
	    --self-test --dir $(DIR) $(if $(filter yes,$(TLS)),--tls)

test: $(VENV)/.installed-test
	$(VENV)/bin/python -m pytest -q -n $(JOBS) --dist loadscope --no-loadscope-reorder \
	    -m 'not long' $(ARGS)

test-long: $(VENV)/.installed-test
	$(VENV)/bin/python -m pytest -q -n $(JOBS) -m long $(ARGS)

test-python:
	tools/test-python $(PYTHON) $(ARGS)

rehearsal: $(VENV)/.installed-test
	$(VENV)/bin/python tools/rehearsal $(PARTS)

check: $(VENV)/.installed-test
	$(VENV)/bin/python tools/check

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

# Stamps: nothing is installed again until one of these files changes.
$(VENV)/.installed: pyproject.toml $(VERSIONS) tools/make-venv
	tools/make-venv $(VENV)
	$(INSTALL) --editable '.[tls]'
	@touch $@

$(VENV)/.installed-test: pyproject.toml $(VERSIONS) tools/make-venv tools/install-packages \
    tools/install-programs tools/install-mariadb tools/install-s3-servers
	tools/make-venv $(VENV)
	tools/install-programs $(VENV)
	tools/install-mariadb $(VENV)
	tools/install-s3-servers $(VENV)
	$(INSTALL) --editable '.[$(EXTRA)]'
	@touch $(VENV)/.installed $@

clean:
	rm -rf $(VENV) .venv-3* build dist *.egg-info .pytest_cache .ruff_cache .hypothesis
