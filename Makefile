# Each target installs its own dependencies. Use ARGS to pass options, for example:
#   make rehearse ARGS="--nodes 5 --output json"
ARGS ?=
PART ?=
RUN := .venv/bin

# The recipes start scripts with `sh`, because some zip tools drop the permission to execute them.

# Container images often disable Python's bytecode cache. Tests and rehearsals start many processes,
# which would then spend most of the CPU time recompiling the same libraries.
unexport PYTHONDONTWRITEBYTECODE

# scripts/servers.sh installs the real servers in this directory.
export QUORUMSHIFT_TEST_SERVERS ?= $(CURDIR)/.tools/servers
export PATH := $(QUORUMSHIFT_TEST_SERVERS)/bin:$(PATH)

.PHONY: rehearse rehearse-rollback playground playground-empty test coverage test-seams test-release test-full check audit unit soak etcds mutants golden libraries dist proto synth package bench clean

# Run a deployment under load against the simulated AWS.
rehearse:
	@sh scripts/setup.sh rehearsal infra
	@exec $(RUN)/quorumshift rehearse $(ARGS)

# Fire the new version's alarm during a rehearsal. This succeeds only if the deployment is rolled
# back (exit code 3). The trap makes the shell wait for the rehearsal to clean up after Ctrl-C.
rehearse-rollback:
	@sh scripts/setup.sh rehearsal infra
	@trap : INT; $(RUN)/quorumshift rehearse --fault alarm $(ARGS); test $$? -eq 3

# Start an unguarded etcd cluster in a simulated AWS account, for docs/guard/try-it.md.
playground:
	@sh scripts/setup.sh rehearsal infra
	@exec $(RUN)/quorumshift rehearse --playground

# Start an empty simulated account, in which to try `init` and `install`.
playground-empty:
	@sh scripts/setup.sh rehearsal infra
	@exec $(RUN)/quorumshift rehearse --playground --empty

# Run the quick suite. Every worker collects all tests, so more than eight workers gain little.
PARALLEL := -n auto --maxprocesses 8 --dist worksteal
test:
	@sh scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/pytest $(PARALLEL) $(ARGS)

# Report the quick suite's line coverage, in the terminal and in build/coverage/html.
# Child processes, such as CDK synthesis and the end-to-end deployment, aren't counted.
coverage:
	@sh scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/pytest $(PARALLEL) --cov --cov-report term --cov-report html $(ARGS)

# Run the extended suite, as CI does. This installs the servers that it needs, and Chromium.
test-seams:
	@sh scripts/setup.sh rehearsal infra workflows dev
	@exec $(RUN)/python -m tests.parts $(ARGS) --seams

# Run every test of the blue/green pipeline and its servers, which a release must pass.
test-release:
	@sh scripts/setup.sh rehearsal infra workflows dev
	@exec $(RUN)/python -m tests.parts $(ARGS) blue-green crash build go rust etcd

# Run the checks and every test. To run only some parts: make test-full PART=nats
test-full: $(if $(PART),,check)
	@sh scripts/setup.sh rehearsal infra workflows dev
	@exec $(RUN)/python -m tests.parts $(ARGS) $(PART)

# Check the style, formatting, imports, spelling and types.
check:
	@sh scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/ruff check .
	$(RUN)/ruff format --check .
	$(RUN)/lint-imports --no-logo --no-cache scripts/imports.toml
	$(RUN)/lint-imports --no-logo --no-cache scripts/annotation_imports.toml
	$(RUN)/codespell -D - -D scripts/words.txt
	$(RUN)/ty check --output-format concise
	$(RUN)/ty check --output-format concise --python-version 3.11 quorumshift/launcher quorumshift/servers/*/launcher packages/guard/*/servers/*/launcher
	$(RUN)/mypy --config-file scripts/mypy.toml

# Check the locked dependencies of the CLI, its extras and Lambda for known vulnerabilities.
audit:
	@sh scripts/setup.sh audit
	@mkdir -p build
	sh scripts/uv.sh export --locked --quiet --all-extras --no-default-groups --group functions --no-emit-workspace --output-file build/shipped.txt
	$(RUN)/pip-audit --strict --disable-pip --requirement build/shipped.txt

# Run the tests that ARGS selects in one process, including slow ones.
unit:
	@sh scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/pytest -rfEs --suite all $(if $(ARGS),$(ARGS),-m "not slow")

# Report the small code changes that no test catches. Surviving mutants don't fail the target.
mutants:
	@sh scripts/setup.sh rehearsal infra workflows dev mutants
	$(RUN)/mutmut run $(ARGS)
	@$(RUN)/mutmut results > build/mutants/results.txt
	@sed '/: not checked$$/d' build/mutants/results.txt

# Run the crash matrix: every single fault, then 100,000 combinations (see CONTRIBUTING.md).
soak:
	@sh scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/python -m tests.crash $(ARGS)

# Test the etcd adapter and the launcher with these minor versions of etcd (docs/servers/etcd.md).
etcds:
	@sh scripts/setup.sh rehearsal infra workflows dev
	bash scripts/etcds.sh $(or $(ARGS),3.4 3.5 3.6 3.7)

# Regenerate the state machine definitions, tests/testdata/failures.txt and the reference pages.
# Run this after you change a workflow, a message, an option, a configuration key or a permission.
golden:
	@sh scripts/setup.sh rehearsal infra workflows dev
	$(RUN)/python -m workflows
	$(RUN)/python -m tests.docs.failures
	$(RUN)/python -m tests.docs.reference

# Run this after `uv lock`. It exports the locked versions for the Lambda layers and for pip users.
libraries:
	@sh scripts/setup.sh dev
	@echo "# The Lambda functions' optional libraries. Generated from uv.lock by \`make libraries\`." > infra/packaging/libraries.txt
	@$(RUN)/uv export --frozen --only-group functions --no-emit-project --no-header --no-annotate --quiet >> infra/packaging/libraries.txt
	@echo "# The libraries that create certificates. Generated from uv.lock by \`make libraries\`." > infra/packaging/certificates.txt
	@$(RUN)/uv export --frozen --only-group certificates --no-emit-project --no-header --no-annotate --quiet >> infra/packaging/certificates.txt
	@echo "# Generated from uv.lock by \`make libraries\`. Install it with \`pip install --no-deps -r\`:" > requirements-dev.txt
	@echo "# the list is complete, and the Step Functions SDK would otherwise pull in SageMaker." >> requirements-dev.txt
	@$(RUN)/uv export --frozen --no-hashes --no-header --no-annotate --quiet >> requirements-dev.txt

# Build the three wheels. Delete old ones first, so that `dist/*.whl` matches only one version.
dist:
	@rm -f dist/*.whl
	sh scripts/uv.sh build --quiet --wheel --all-packages --out-dir dist

# Regenerate the Python modules after you change a .proto file.
proto: RELAY := quorumshift/servers/snaketron
proto: ETCD := quorumshift/servers/etcd
proto:
	@sh scripts/setup.sh dev
	$(RUN)/python -m grpc_tools.protoc -I $(RELAY) --python_out=$(RELAY) --pyi_out=$(RELAY) game_relay.proto
	$(RUN)/python -m grpc_tools.protoc -I $(ETCD) --python_out=$(ETCD) --pyi_out=$(ETCD) wire.proto

# Generate the CloudFormation templates.
synth:
	@sh scripts/setup.sh infra
	$(RUN)/python -m infra $(ARGS)

# Build the Lambda packages for both CPU architectures. This doesn't need Docker.
package:
	@sh scripts/setup.sh infra
	$(RUN)/python -m infra.packaging $(ARGS)

bench:
	@sh scripts/setup.sh rehearsal infra dev
	$(RUN)/python -m benchmarks $(ARGS)

clean:
	rm -rf .venv .tools .cache build cdk.out dist .pytest_cache .ruff_cache .hypothesis
