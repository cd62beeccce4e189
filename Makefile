# The project's commands. `make` alone lists them: a target is shown by the sentence after its `##`.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

lab := e2e/lab/lab

.PHONY: help
help: ## show this list
	@awk 'BEGIN { FS = ":.*## " } /^[a-z0-9-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: lab-up
lab-up: ## bring up a real Kubernetes of three zones on this host (root; the first time builds it, about 10 minutes)
	@$(lab) up

.PHONY: lab-status
lab-status: ## show the lab's machines, nodes and faults
	@$(lab) status

.PHONY: lab-shell
lab-shell: ## open a shell where kubectl and helm know the lab's cluster
	@$(lab) shell

.PHONY: lab-down
lab-down: ## remove everything that the lab made
	@$(lab) down

# The comparison with Apache ZooKeeper: make bench ROUNDS=1 SECONDS=3 is the short one.
ROUNDS ?= 5
SECONDS ?= 4
BENCHMARKS ?= docs/benchmarks.md

.PHONY: bench
bench: ## compare with Apache ZooKeeper, write docs/benchmarks.md (20 minutes; with ROUNDS=1 SECONDS=3 about 4)
	cargo build --release -p zab-server -p zab-bench
	"$${CARGO_TARGET_DIR:-target}"/release/zab-bench compare --server "$${CARGO_TARGET_DIR:-target}"/release/zab-server \
		--rounds $(ROUNDS) --seconds $(SECONDS) --output $(BENCHMARKS) --json target/bench/results.json

# Of the simulator: how many seeds, from which on.
RUNS ?= 1000
FROM ?= 0

.PHONY: sim
sim: ## simulate ensembles from RUNS seeds on from FROM; with SEED=n replay one, with its trace
	@cargo run -q -p zab-sim -- $(if $(SEED),$(SEED),--runs $(RUNS) --from $(FROM) --keep-going)

.PHONY: seeds
seeds: ## the same with an optimized simulator, for many: make seeds RUNS=100000 takes two hours of one processor
	cargo run --profile seeds -p zab-sim -- --runs $(RUNS) --from $(FROM) --keep-going

.PHONY: planted
planted: ## write down anew which seeds show the planted faults, when their test has become slow
	cargo run --profile seeds -p zab-sim -- --refresh

.PHONY: links
links: ## ensembles of ours and Apache ZooKeeper's under every fault of their links (half an hour)
	cargo build --release -p zab-server
	cargo test -p zab-e2e --test broken_links -- --ignored --nocapture --test-threads=1 three five

# Acts of a hostile client; all when none is named. `target/release/zab-hostile --list` names them.
ACT ?=

.PHONY: hostile
hostile: ## what one hostile client does to an ensemble of three, beside Apache ZooKeeper's (35 minutes; ACT=big-read plays one act, SHARDS=4 with four shards)
	cargo build --release -p zab-server -p zab-e2e --bin zab-server --bin zab-hostile
	"$${CARGO_TARGET_DIR:-target}"/release/zab-hostile $(if $(SHARDS),--shards $(SHARDS)) $(if $(ACT),$(ACT),--output docs/hostile.md)

.PHONY: migration
migration: ## an ensemble of Apache ZooKeeper becomes one of ours and theirs again, under writing clients (3 minutes)
	cargo build --release -p zab-server -p zab-e2e --bin zab-server --bin zab-migration
	"$${CARGO_TARGET_DIR:-target}"/release/zab-migration

.PHONY: e2e-faults
e2e-faults: ## the operator between a real API server and every fault of the way there (half an hour)
	@$(lab) up
	@$(lab) images
	@e2e/check faults

.PHONY: e2e
e2e: ## all stories on the lab's Kubernetes, the short ones and those of e2e-faults (an hour)
	@e2e/check lab stories faults

.PHONY: upgrade-test
upgrade-test: ## upgrade from each earlier release under a writing client, and roll back (root; 20 minutes)
	@e2e/check lab upgrade

.PHONY: operator-fixtures
operator-fixtures: ## record the Kubernetes objects that release RELEASE=commit writes, as test fixtures (root)
	@RELEASE=$(RELEASE) e2e/check lab fixtures

FLEET ?= 1,100,1000

.PHONY: fleet
fleet: ## the operator's memory and CPU with 1, 100 and 1000 ensembles, or as many as FLEET says (15 minutes)
	@FLEET=$(FLEET) e2e/check lab fleet

.PHONY: demo
demo: ## the main job: a Kubernetes, the operator, three voters, a rolling restart under load (half an hour at first, then 2 minutes)
	@$(lab) up
	@$(lab) images
	@cargo build --release -p zab-e2e --bin zab-demo
	@$(lab) exec -- "$${CARGO_TARGET_DIR:-target}"/release/zab-demo

.PHONY: test
test: ## all tests, in stages, each with its time; e2e/check STAGE... runs some of them
	@e2e/check
