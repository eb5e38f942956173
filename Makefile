# The two commands of the README are `make demo` and `make test`; both install what is missing first.
PY := .venv/bin/python
PYTEST_ARGS ?=
# Where it is set, each tier compiles all tests anew, which takes as long as collecting them.
export PYTHONDONTWRITEBYTECODE :=
# Tiers run beside each other, and each remembers what failed in it.
PYTEST = $(PY) -m pytest -o cache_dir=.pytest_cache/$@
UNIT = not lab and not kernel and not soak and not image and not kubernetes and not cluster
# With SOAK=1, as in CI, the long versions run in the labs and the guest of the short ones.
ifdef SOAK
LAB = (lab and not kubernetes) or (soak and not kernel)
KERNEL = kernel
else
LAB = lab and not soak and not kubernetes
KERNEL = kernel and not soak
endif

.PHONY: demo test quick setup test-tools lint types unit lab kernel kubernetes cluster conformance policy-conformance soak kernel-soak generate bench clean

demo: setup
	$(PY) -m lab.demo

# Labs come last, when there is room: one takes processor time for as long as it stands.
test: test-tools
	@tools/tiers lint types unit kernel cluster kubernetes lab

# What concerns the files that were changed, in three minutes.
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
	.venv/bin/mypy apis computation apiserver runtime client controller agent aggregator antctl lab openapi

# On all processors: a file's tests stay together, because they share what they start. In the order of
# their names, or the files with few and long tests would be left to one processor at the end.
unit: setup
	$(PYTEST) -n auto --dist loadfile --no-loadscope-reorder -m "$(UNIT)" $(PYTEST_ARGS)

# Real Open vSwitch and real packets between network namespaces. Labs mostly wait, so several stand beside each other.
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

# All cases of that suite about networks, or those whose names match: make conformance FOCUS='Netpol'
conformance: setup
	$(PY) -m tests.cluster '$(or $(FOCUS),sig-network)'

# The suite of policy.networking.k8s.io, in such a cluster; FOCUS as above.
policy-conformance: setup
	$(PY) -m tests.cluster.policyapi '$(FOCUS)'

# The long versions of the lab's tests, by themselves.
soak: test-tools
	$(PYTEST) -n 2 --dist loadfile -m "soak and not kernel" $(PYTEST_ARGS)

kernel-soak: setup
	$(PYTEST) tests/kernel -m soak $(PYTEST_ARGS)

generate: setup
	$(PY) -m openapi.generate
	$(PY) -m deploy.helm.generate

bench: setup
	$(PY) -m benchmarks.computation
	$(PY) -m benchmarks.flows
	$(PY) -m benchmarks.services
	$(PY) -m benchmarks.packets
	$(PY) -m benchmarks.whatif
	$(PY) -m benchmarks.failover
	$(PY) -m benchmarks.replicas
	$(PY) -m benchmarks.realization

clean:
	rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis build dist *.egg-info
