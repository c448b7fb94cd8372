# Every target sets up what it needs by itself; ARGS passes options on.
#   make rehearse ARGS="--nodes 5 --output json"
ARGS ?=
PART ?=
RUN := .venv/bin

# Images for containers often tell Python to keep no bytecode. Then each of the many processes of a
# rehearsal or a test compiles its libraries anew, which takes most of the machine.
unexport PYTHONDONTWRITEBYTECODE

# Where scripts/servers.sh puts the real servers.
export QUORUMSHIFT_TEST_SERVERS ?= $(CURDIR)/.tools/servers
export PATH := $(QUORUMSHIFT_TEST_SERVERS)/bin:$(PATH)

.PHONY: rehearse playground test gate coverage test-seams test-full check audit unit soak etcds hashicorps mutants golden libraries dist proto synth package bench clean

rehearse:
	@scripts/setup.sh rehearsal infra
	@exec $(RUN)/quorumshift rehearse $(ARGS)

# An unguarded etcd in an embedded account, for docs/try-it.md.
playground:
	@scripts/setup.sh rehearsal infra
	@exec $(RUN)/quorumshift rehearse --playground

# The quick suite. Every worker collects all tests, so more than eight workers gain little.
PARALLEL := -n auto --maxprocesses 8 --dist worksteal
test:
	@scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/pytest $(PARALLEL) $(ARGS)

gate: test

# Line coverage of the quick suite, in the terminal and in build/coverage/html.
coverage:
	@scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/pytest $(PARALLEL) --cov --cov-report term --cov-report html $(ARGS)

# The extended suite: the rest of what CI runs. It installs five servers and Chromium.
test-seams:
	@scripts/setup.sh rehearsal infra workflows dev
	@exec $(RUN)/python -m tests.parts $(ARGS) --seams

# The checks and every test, or only some parts: make test-full PART=nats
test-full: $(if $(PART),,check)
	@scripts/setup.sh rehearsal infra workflows dev
	@exec $(RUN)/python -m tests.parts $(ARGS) $(PART)

check:
	@scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/ruff check .
	$(RUN)/ruff format --check .
	$(RUN)/lint-imports --no-logo scripts/imports.toml
	$(RUN)/codespell -D - -D scripts/words.txt
	$(RUN)/ty check --output-format concise
	$(RUN)/mypy --config-file scripts/mypy.toml

# Known vulnerabilities in what we ship: the locked libraries of the command, its extras and Lambda.
audit:
	@scripts/setup.sh audit
	@mkdir -p build
	scripts/uv.sh export --locked --quiet --all-extras --no-default-groups --group functions --no-emit-workspace --output-file build/shipped.txt
	$(RUN)/pip-audit --strict --disable-pip --requirement build/shipped.txt

# The tests that ARGS names, slow or not, in one process.
unit:
	@scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/pytest -rfEs --suite all $(if $(ARGS),$(ARGS),-m "not slow")

# Report the small code changes that no test catches. Surviving mutants don't fail the target.
mutants:
	@scripts/setup.sh rehearsal infra workflows dev mutants
	$(RUN)/mutmut run $(ARGS)
	@$(RUN)/mutmut results > build/mutants/results.txt
	@sed '/: not checked$$/d' build/mutants/results.txt

# The crash matrix: every single fault, and 100,000 schedules of several (CONTRIBUTING.md).
soak:
	@scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/python -m tests.crash $(ARGS)

# The tests of etcd's adapter and of the launcher against the servers of these Debian releases (docs/servers/etcd.md).
etcds:
	@scripts/setup.sh rehearsal infra workflows dev
	scripts/etcds.sh $(or $(ARGS),bookworm trixie sid)

# The example in Go, with the hashicorp/raft of these Debian releases (docs/servers/your-own-raft.md).
hashicorps:
	@scripts/setup.sh rehearsal infra workflows dev
	scripts/hashicorps.sh $(or $(ARGS),bookworm sid)

# After a change of workflows/: renders the golden files that the infrastructure deploys.
# After a change of a message: writes tests/testdata/failures.txt.
# After a change of an option, a key or a grant: writes the reference pages.
golden:
	@scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/python -m workflows
	$(RUN)/python -m tests.pages.failures
	$(RUN)/python -m tests.pages.reference

# Run this after `uv lock`. It exports the locked versions for the Lambda layer and for pip users.
libraries:
	@scripts/setup.sh dev
	@echo "# What the functions of some services need, as uv.lock has it: \`make libraries\` writes this file." > infra/packaging/libraries.txt
	@$(RUN)/uv export --frozen --only-group functions --no-emit-project --no-header --no-annotate --quiet >> infra/packaging/libraries.txt
	@echo "# Generated from uv.lock by \`make libraries\`. Install it with \`pip install --no-deps -r\`:" > requirements-dev.txt
	@echo "# the list is complete, and the Step Functions SDK would otherwise pull in SageMaker." >> requirements-dev.txt
	@$(RUN)/uv export --frozen --no-hashes --no-header --no-annotate --quiet >> requirements-dev.txt

# The wheels of the three distributions. Those of another version would conflict in `dist/*.whl`.
dist:
	@rm -f dist/*.whl
	scripts/uv.sh build --quiet --wheel --all-packages --out-dir dist

# After a change of a .proto file.
proto: RELAY := quorumshift/servers/snaketron
proto: ETCD := quorumshift/servers/etcd
proto:
	@scripts/setup.sh dev
	$(RUN)/python -m grpc_tools.protoc -I $(RELAY) --python_out=$(RELAY) --pyi_out=$(RELAY) game_relay.proto
	$(RUN)/python -m grpc_tools.protoc -I $(ETCD) --python_out=$(ETCD) --pyi_out=$(ETCD) wire.proto

synth:
	@scripts/setup.sh infra
	$(RUN)/python -m infra $(ARGS)

# What goes to Lambda, for both processors, without Docker.
package:
	@scripts/setup.sh infra
	$(RUN)/python -m infra.packaging $(ARGS)

bench:
	@scripts/setup.sh rehearsal infra dev
	$(RUN)/python -m benchmarks $(ARGS)

clean:
	rm -rf .venv .tools .cache build cdk.out dist .pytest_cache .ruff_cache .hypothesis
