# `make demo`, `make test`, `make test-all` and `make release-check` install what is missing first.
# CONTRIBUTING.md describes the tiers.
PY := .venv/bin/python
PYTEST_ARGS ?=
# If this is set, each tier recompiles all tests, which takes as long as collecting them.
export PYTHONDONTWRITEBYTECODE :=
# Tiers run concurrently, so each has its own cache of failed tests. tools/tiers sets PYTEST_OUTPUT.
PYTEST = $(PY) -m pytest -o cache_dir=.pytest_cache/$@ $(PYTEST_OUTPUT)
# With SOAK=1, a tier includes its soak tests. With PART=N, it runs only its tests of the core and of that part.
# PART counts only on the command line, so that an unrelated environment variable cannot leave tests out.
PART =
TIER = $(PYTEST) --tier $@ $(if $(SOAK),,-m "not soak") $(if $(PART),--part '$(PART)')
# Tests that share a file or a lab stay on one worker. They run in name order; otherwise files with a few long tests
# would be left to a single worker at the end.
WORKERS = --dist loadgroup --no-loadscope-reorder -n
# The longest tiers start first, so that no core is idle at the end.
FIRST_TIERS = unit lint types docs packets
OTHER_TIERS = cluster kernel scenarios kubernetes daemons runners failover
PART_TIERS = $(shell $(PY) -m tests.support.parts '$(PART)' $(OTHER_TIERS))

.PHONY: $(FIRST_TIERS) $(OTHER_TIERS) demo kind test test-rest test-all release-check quick setup test-tools all-tools \
	coverage lab vm conformance policy-conformance multicluster-conformance watch-check fuzz soak kernel-soak chaos \
	durations generate lock bench clean

demo:
	@[ "$$(uname -s) $$(id -u)" = "Linux 0" ] || { \
		echo "The demo creates network namespaces, which needs root on Linux. Run: sudo make demo" >&2; exit 1; }
	@tools/setup
	$(PY) -m lab.demo

# A kind cluster with this checkout installed: make kind INSTALL_ARGS=--flows
kind:
	@tools/kind $(INSTALL_ARGS)

test: test-tools
	@tools/tiers $(FIRST_TIERS) $(if $(SOAK),$(OTHER_TIERS))

test-rest: all-tools
	@tools/tiers $(if $(PART),$(PART_TIERS),$(OTHER_TIERS))

test-all: all-tools
	@tools/tiers $(FIRST_TIERS) $(OTHER_TIERS)

# Records how long each test file took in the last `make test-rest`, which divides the parts again.
durations: setup
	$(PY) -m tests.support.durations $(wildcard $(OTHER_TIERS:%=.test-logs/%.xml))

# Virtual machines, soak tests and outside suites, one at a time. This takes hours.
release-check: all-tools
	@TIER_JOBS=1 tools/tiers vm soak kernel-soak fuzz watch-check chaos conformance policy-conformance multicluster-conformance

# Runs the checks that the changed files affect, within three minutes.
quick: setup
	$(PY) tools/quick -o cache_dir=.pytest_cache/$@ -n auto --tier unit --tier daemons $(PYTEST_ARGS)

setup:
	@tools/setup

test-tools:
	@tools/setup --tests

# Builds finish before any test starts, so that they do not slow the tests down.
all-tools:
	@tools/setup --all

lint: setup
	.venv/bin/ruff check .
	.venv/bin/ruff format --check .
	.venv/bin/lint-imports

types: setup
	.venv/bin/mypy compat apis computation apiserver runtime client controller agent aggregator antctl lab multicluster openapi manual

# The manual as a site, in build/site. A broken link fails the build.
docs:
	@tools/setup --no-root --docs
	$(PY) -m manual.site

unit: setup
	$(TIER) $(WORKERS) auto $(PYTEST_ARGS)

daemons: setup
	$(TIER) $(WORKERS) auto $(PYTEST_ARGS)

# Lists the lines that these two tiers do not execute. Programs that the tests start are not measured.
coverage: setup
	$(PYTEST) --tier unit --tier daemons $(WORKERS) auto --cov $(PYTEST_ARGS)

# Labs mostly wait, so several run concurrently.
packets: test-tools
	$(TIER) $(WORKERS) 2 $(PYTEST_ARGS)

scenarios: test-tools
	$(TIER) $(WORKERS) 3 $(PYTEST_ARGS)

failover: test-tools
	$(TIER) $(PYTEST_ARGS)

# The lab tests of the last three tiers in one run.
lab: test-tools
	$(PYTEST) --tier packets --tier scenarios --tier failover -m "lab $(if $(SOAK),or,and not) soak" $(WORKERS) 3 $(PYTEST_ARGS)

runners: test-tools
	$(TIER) $(PYTEST_ARGS)

kernel: setup
	$(TIER) $(PYTEST_ARGS)

kubernetes: setup
	$(TIER) $(PYTEST_ARGS)

cluster: setup
	$(TIER) $(PYTEST_ARGS)

# The tests change one cluster in order, so the first failure ends the run.
vm:
	@tools/setup --vm
	$(TIER) --exitfirst $(PYTEST_ARGS)

# All networking cases of Kubernetes' e2e suite, or those whose names match: make conformance FOCUS='Netpol'
conformance: setup
	$(PY) -m tests.cluster '$(or $(FOCUS),sig-network)'

# The policy.networking.k8s.io conformance suite, in the same kind of cluster; FOCUS as above.
policy-conformance: setup
	$(PY) -m tests.cluster.policyapi '$(FOCUS)'

# Checks watch streams against a model while replicas and the API fail: make watch-check MINUTES=180 SEED=7
watch-check: setup
	$(PY) -m tests.watchcheck --minutes $(or $(MINUTES),60) $(if $(SEED),--seed $(SEED))

# The parsers' fuzz tests, with 20,000 new examples each. The unit tier runs a hundred.
fuzz: setup
	$(PYTEST) -n auto --timeout 3600 --hypothesis-profile fuzz tests/fuzz $(PYTEST_ARGS)

# The conformance suite of the Multi-Cluster Services API, in two such clusters; FOCUS as above.
multicluster-conformance: setup
	$(PY) -m tests.cluster.mcsapi '$(FOCUS)'

# Only the long-running versions of the lab tests.
soak: test-tools
	$(PYTEST) $(WORKERS) 2 -m "soak and not kernel" $(PYTEST_ARGS)

kernel-soak: setup
	$(PYTEST) tests/kernel -m soak $(PYTEST_ARGS)

# Random faults and churn in a lab; see docs/reference/chaos.md: make chaos SEED=7 MINUTES=10
chaos:
	@tools/setup --bgp --chaos
	$(PY) -m tests.chaos --seed $(or $(SEED),1) --minutes $(or $(MINUTES),60) $(CHAOS_ARGS)

generate: setup
	$(PY) -m openapi.generate
	$(PY) -m deploy.helm.generate
	$(PY) -m tests.combinations.page
	$(PY) -m manual.reference
	$(PY) -m manual.imagetags

# Locks the image's Python packages at the versions of tools/constraints.txt, with the hashes for all architectures.
lock: setup
	.venv/bin/uv pip compile -q pyproject.toml --extra lab --extra sinks --extra store -c tools/constraints.txt \
		--python-version 3.13 --python-platform linux --generate-hashes --no-annotate \
		--custom-compile-command 'make lock' -o deploy/image/requirements.txt

bench: setup
	$(PY) -m benchmarks.computation
	$(PY) -m benchmarks.flows
	$(PY) -m benchmarks.services
	$(PY) -m benchmarks.packets
	$(PY) -m benchmarks.packetcapture
	$(PY) -m benchmarks.whatif
	$(PY) -m benchmarks.ippools
	$(PY) -m benchmarks.failover
	$(PY) -m benchmarks.gateways
	$(PY) -m benchmarks.multicast
	$(PY) -m benchmarks.multicluster
	$(PY) -m benchmarks.replicas
	$(PY) -m benchmarks.realization

clean:
	rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .test-logs .hypothesis .coverage build dist *.egg-info
