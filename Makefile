# Every target does all its own set-up; caches are below $QUORATE_CACHE (default ~/.cache/quorate).
# What the targets do is written in testbed/src/quorate_testbed; this file only names it.
SHELL := /bin/sh
.DEFAULT_GOAL := help
BED := .venv/bin/quorate-testbed
SEEDS ?= 200
SEED ?= 0
LAYER ?= core
MINUTES ?= 20
NODES ?= 1
# Without cached bytecode, every broker that a test starts compiles all its modules first.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help setup demo demo-down cluster cluster-down kubeconfig images test test-all test-changed \
	test-unit test-sim \
	test-process test-charts test-e2e test-conformance test-suites test-full lint generate bench \
	bench-commits bench-quick sim sim-replay sim-operator sim-operator-replay chaos

help: ## What can be made
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | \
		awk -F ':.*## ' '{ printf "  make %-18s %s\n", $$1, $$2 }'

setup: ## uv, the Python environment, the native extension (every target does this by itself)
	@testbed/setup

demo: ## A cluster on a real Kubernetes: produce, consume, raise alerts from logs, kill the leader
	@echo "Quorate on a Kubernetes of its own: about three minutes the first time on two cores, one later on."
	@since=$$(date +%s) && testbed/setup --without-extension && $(BED) demo --since $$since

demo-down: setup ## Remove everything that the demo made
	@$(BED) down

cluster: setup ## A Kubernetes with CRDs and operator, and no resource yet: make cluster [NODES=3]
	@$(BED) cluster --nodes $(NODES)

cluster-down: setup ## Remove that Kubernetes
	@$(BED) down

kubeconfig: setup ## Print the path of its kubeconfig (make -s kubeconfig)
	@$(BED) kubeconfig

images: setup ## Build the images whose inputs changed
	@$(BED) images

.PHONY: release
release: setup ## Wheels, images, charts, manifest, SBOMs and checksums, in dist/: make release [REGISTRY=ghcr.io/OWNER]
	@$(BED) release $(REGISTRY:%=--registry %) $(ARGUMENTS)

test: setup ## Before a commit, up to 15 minutes: lint, unit, simulation, processes, chaos, Kubernetes
	@$(BED) test --tier test

test-all: setup ## Before a merge, up to 33 minutes: all other tests, except the long ones
	@$(BED) test --tier test-all

test-changed: setup ## Two minutes of what the files changed since main can affect [BASE=main]
	@$(BED) test-changed $(BASE:%=--base %)

test-unit: setup ## Unit and property tests, on the images' Python and on the one that is here
	@$(BED) test unit tooling unit-here

test-sim: setup ## The deterministic simulator
	@$(BED) test simulation

test-process: setup ## Real broker processes
	@$(BED) test chaos processes packages processes-here

test-charts: setup ## Helm charts and resource definitions
	@$(BED) test charts

test-e2e: setup ## The product and its guides on a real Kubernetes
	@$(BED) test kubernetes
	@$(BED) test guides --tier test-full

test-conformance: setup ## Against other people's code (brings Maven and Java where missing)
	@$(BED) test conformance

test-suites: setup ## The test suites of clients, on Apache Kafka and on Quorate (needs Maven and Java)
	@.venv/bin/python tests/suites/run.py

test-full: setup ## Every test, for hours; resumes where it stopped: make test-full [PARTS="chaos fuzzing"]
	@$(BED) test --full $(PARTS)

lint: setup ## ruff, mypy, layers, the code base about itself
	@$(BED) test lint

generate: setup ## Write what is generated: crds/, the schema of a chart, deploy/operator.yaml, pages of docs/reference
	@.venv/bin/python -m quorate_testbed.release.version
	@testbed/setup
	@.venv/bin/python -m quorate_operator.model.crds \
		$(foreach kind,brokerclusters brokertopics brokerusers brokerbackups,crds/quorate.dev_$(kind).yaml \
		charts/quorate-crds/files/quorate.dev_$(kind).yaml)
	@.venv/bin/python -m quorate_operator.model.values_schema charts/quorate-cluster/values.schema.json
	@cp broker/src/quorate_broker/cli/shared.py operator/src/quorate_operator/cli/shared.py
	@.venv/bin/python -m quorate_testbed.generators.manifests
	@.venv/bin/python -m quorate_testbed.generators.reference

.PHONY: docs
docs: setup ## The manual as a site with navigation and search, in build/docs/site
	@.venv/bin/python -m quorate_testbed.docs_site

bench: setup ## Beside Apache Kafka, about an hour: make bench [ARGUMENTS="--quick"]
	@.venv/bin/python tests/bench/compare.py $(ARGUMENTS)

bench-commits: setup ## Two commits in turns: make bench-commits BASE=main~5 [HEAD=main; else the files here]
	@.venv/bin/python tests/bench/compare.py --base $(BASE) $(HEAD:%=--head %) $(ARGUMENTS)

bench-quick: setup ## Throughput and CPU beside a pass-through probe
	@.venv/bin/python tests/bench/quick.py

sim: setup ## Simulator seeds: make sim SEEDS=10000 [SEED=first] [LAYER=whole] [JOBS=1] [TWICE=10]
	@.venv/bin/python -m quorate_testkit.broker.simulate --layer $(LAYER) --seeds $(SEEDS) \
		--first $(SEED) $(JOBS:%=--jobs %) $(TWICE:%=--twice %)

sim-replay: setup ## One seed of the simulator, told line by line: make sim-replay SEED=892
	@.venv/bin/python -m quorate_testkit.broker.simulate --layer $(LAYER) --replay $(SEED)

sim-operator: setup ## Seeds of the operator's simulation: make sim-operator SEEDS=2000 [SEED=first] [USERS=1]
	@.venv/bin/python -m quorate_testkit.operator.simulate --seeds $(SEEDS) --first $(SEED) $(if $(USERS),--users)

sim-operator-replay: setup ## One of them, told line by line: make sim-operator-replay SEED=7
	@.venv/bin/python -m quorate_testkit.operator.simulate --replay $(SEED) $(if $(USERS),--users)

chaos: setup ## Faults on three real brokers, as root: make chaos MINUTES=20 [ARGUMENTS="--seed 7"]
	@$(BED) chaos-tools
	@.venv/bin/python -m quorate_testkit.broker.chaos --minutes $(MINUTES) $(ARGUMENTS)
