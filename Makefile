# `make demo` and `make test` install what is missing first.
PY := .venv/bin/python
PYTEST_ARGS ?=
# If this is set, each tier recompiles all tests, which takes as long as collecting them.
export PYTHONDONTWRITEBYTECODE :=
# Tiers run concurrently, so each has its own cache of failed tests.
PYTEST = $(PY) -m pytest -o cache_dir=.pytest_cache/$@
UNIT = not lab and not kernel and not soak and not image and not kubernetes and not cluster
# With SOAK=1, as in CI, the soak tests reuse the labs and the guest kernel of the short tests.
ifdef SOAK
LAB = (lab and not kubernetes) or (soak and not kernel)
KERNEL = kernel
else
LAB = lab and not soak and not kubernetes
KERNEL = kernel and not soak
endif

.PHONY: demo kind test quick setup test-tools lint types unit coverage lab kernel kubernetes cluster conformance policy-conformance multicluster-conformance watch-check fuzz soak kernel-soak chaos generate lock bench clean

demo: setup
	$(PY) -m lab.demo

# A kind cluster with this checkout installed: make kind INSTALL_ARGS=--flows
kind:
	@tools/kind $(INSTALL_ARGS)

# Labs run last, when cores are free, because a lab uses CPU for as long as it is up.
test: test-tools
	@tools/tiers lint types unit kernel cluster kubernetes lab

# Runs the checks that the changed files affect, within three minutes.
quick: setup
	$(PY) tools/quick -o cache_dir=.pytest_cache/$@ -n auto -m "$(UNIT)" $(PYTEST_ARGS)

setup:
	@tools/setup

test-tools:
	@tools/setup --tests

lint: setup
	.venv/bin/ruff check .
	.venv/bin/ruff format --check .
	.venv/bin/lint-imports

types: setup
	.venv/bin/mypy compat apis computation apiserver runtime client controller agent aggregator antctl lab multicluster openapi

# Uses all cores. A file's tests stay on one worker because they share fixtures. Files run in name order; otherwise
# those with a few long tests would be left to a single worker at the end.
unit: setup
	$(PYTEST) -n auto --dist loadfile --no-loadscope-reorder -m "$(UNIT)" $(PYTEST_ARGS)

# Lists the lines that the unit tier does not execute. Programs that the tests start are not measured.
coverage: setup
	$(PYTEST) -n auto --dist loadfile -m "$(UNIT)" --cov $(PYTEST_ARGS)

# Real Open vSwitch and real packets between network namespaces. Labs mostly wait, so several run concurrently.
lab: test-tools
	$(PYTEST) -n 4 --dist loadfile --no-loadscope-reorder -m "$(LAB)" $(PYTEST_ARGS)

# Real packets through Open vSwitch's kernel datapath, in a guest kernel; `tools/setup --kernel` builds that.
kernel: setup
	$(PYTEST) tests/kernel -m "$(KERNEL)" $(PYTEST_ARGS)

# A real kube-apiserver and etcd, and the container image; `tools/setup --kubernetes` gets what they need.
kubernetes: setup
	$(PYTEST) -m "(kubernetes or image) and not soak" $(PYTEST_ARGS)

# Two nodes with real kubelets, and a few cases of Kubernetes' own suite; `tools/setup --cluster` gets what they need.
cluster: setup
	$(PYTEST) tests/cluster -m cluster $(PYTEST_ARGS)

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
	$(PYTEST) -n 2 --dist loadfile -m "soak and not kernel" $(PYTEST_ARGS)

kernel-soak: setup
	$(PYTEST) tests/kernel -m soak $(PYTEST_ARGS)

# Random faults and churn in a lab; see docs/chaos.md: make chaos SEED=7 MINUTES=10
chaos:
	@tools/setup --bgp --chaos
	$(PY) -m tests.chaos --seed $(or $(SEED),1) --minutes $(or $(MINUTES),60) $(CHAOS_ARGS)

generate: setup
	$(PY) -m openapi.generate
	$(PY) -m deploy.helm.generate

# Locks the image's Python packages at the versions of tools/constraints.txt, with the hashes for all architectures.
lock: setup
	.venv/bin/uv pip compile -q pyproject.toml --extra lab --extra sinks --extra store -c tools/constraints.txt \
		--python-version 3.11 --python-platform linux --generate-hashes --no-annotate \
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
	rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis .coverage build dist *.egg-info
