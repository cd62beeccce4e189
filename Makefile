# The project's commands. `make` lists each target with the text after its `##`.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

lab := e2e/lab/lab
release := "$${CARGO_TARGET_DIR:-target}"/release

# The targets that `make help` shows first, in this order.
first_targets := demo install lab-shell lab-down check test test-all sim docs dist bench

.PHONY: help
help: ## show this list
	@awk -v first='$(first_targets)' 'BEGIN { FS = ":.*## " } \
		/^[a-z0-9-]+:.*## / { names[++count] = $$1; line[$$1] = sprintf("  make %-18s %s", $$1, $$2) } \
		END { print "Start with these:"; shown = split(first, firsts, " "); \
			for (i = 1; i <= shown; i++) { print line[firsts[i]]; delete line[firsts[i]] } \
			print "\nOther targets:"; \
			for (i = 1; i <= count; i++) if (names[i] in line) print line[names[i]] }' $(MAKEFILE_LIST)

# Only the command line names a cluster. Other tools set CONTEXT in the environment.
context := $(if $(filter command line,$(origin CONTEXT)),$(CONTEXT))

.PHONY: demo
demo: ## restart three servers under load: on a local Kubernetes as root, or else as local processes; CONTEXT=name uses your cluster
	@$(if $(context),e2e/demo/cluster up '$(context)' '$(REGISTRY)' '$(PROFILE)',e2e/demo/run)

.PHONY: demo-local
demo-local: ## restart three local servers and kill the leader under load, without Kubernetes
	@e2e/demo/run local

.PHONY: demo-down
demo-down: ## remove what `make demo CONTEXT=name` created; it needs the same CONTEXT
	@e2e/demo/cluster down '$(context)'

.PHONY: install
install: ## build the images, and install or upgrade the operator in the cluster CONTEXT=name; all but kind and minikube need REGISTRY=
	@e2e/demo/cluster install '$(context)' '$(REGISTRY)' '$(PROFILE)'

.PHONY: check
check: ## run the format check, the linters and the unit tests that the changes since their last pass affect
	@e2e/check --quick

.PHONY: test
test: ## run all unit tests, and short tests with Apache ZooKeeper and on Kubernetes (root for the last)
	@e2e/check

.PHONY: test-all
test-all: ## run `make test`, the linters, and the full simulator, interoperability and Kubernetes suites
	@e2e/check --all

.PHONY: test-long
test-long: ## run the tests that take hours, with new random seeds; SEED=n repeats a run (root)
	@e2e/check --long

MINUTES ?= 90

.PHONY: soak
soak: ## run the servers under faults and then the operator, MINUTES=90 each, and fail if they leak (root)
	@SOAK_MINUTES=$(MINUTES) e2e/check tools soak_servers lab soak_operator

.PHONY: docs
docs: ## build the manual into target/book
	@e2e/tool mdbook build

# docs/releases.md describes these settings. Only the command line sets them, because other tools use the same names in
# the environment.
REGISTRY =
VERSION =
ARCHITECTURES =
PROFILE =
SOURCE_URL =
DIST =

.PHONY: dist
dist: ## build the images, the chart, install.yaml and the archives into dist; set REGISTRY=registry.example.com/team
	@e2e/release/build --registry '$(REGISTRY)' --version '$(VERSION)' --architectures '$(ARCHITECTURES)' \
		--profile '$(PROFILE)' --source-url '$(SOURCE_URL)' --output '$(DIST)'

.PHONY: lab-up
lab-up: ## start the lab, a three-zone Kubernetes on this host (root)
	@$(lab) up

.PHONY: lab-status
lab-status: ## show the lab's machines, nodes and faults
	@$(lab) status

.PHONY: lab-shell
lab-shell: ## open a shell with kubectl and helm configured for the lab
	@$(lab) shell

.PHONY: lab-down
lab-down: ## remove the lab, and list what stays on the host
	@$(lab) down

ROUNDS ?= 3
SECONDS ?= 5
BENCHMARKS ?= docs/benchmarks.md
# The parts to measure again, such as failover,memory. They are merged into docs/benchmarks/results.json.
PARTS ?=
# More options, such as --trials 9. `target/release/zab-bench compare --help` lists them and the parts.
BENCH_OPTIONS ?=

.PHONY: bench
bench: ## benchmark beside Apache ZooKeeper and write docs/benchmarks.md; PARTS=memory runs one part, ROUNDS=9 SECONDS=30 is a longer run, BASELINE=binary adds an earlier build
	$(if $(findstring proxy,$(or $(PARTS),proxy))$(findstring find,$(PARTS))$(findstring clickhouse,$(PARTS)),cargo build --profile release-quick -p zab-cli)
	cargo build --release -p zab-server -p zab-bench
	$(release)/zab-bench compare --server $(release)/zab-server --cli $(release)-quick/zab \
		$(if $(BASELINE),--baseline $(BASELINE)) $(if $(PARTS),--parts $(PARTS)) --rounds $(ROUNDS) --seconds $(SECONDS) \
		--output $(BENCHMARKS) --json $(basename $(BENCHMARKS))/results.json $(BENCH_OPTIONS)
	$(if $(filter docs/benchmarks.md,$(BENCHMARKS)),$(release)/zab-bench render --output $(BENCHMARKS) --readme README.md)

.PHONY: bench-backup
bench-backup: ## measure backups and restores of a million znodes, and write their section of docs/benchmarks.md (igzip)
	cargo build --profile release-quick -p zab-cli
	cargo build --release -p zab-server -p zab-bench
	$(release)/zab-bench backup --server $(release)/zab-server --cli $(release)-quick/zab --output $(BENCHMARKS) \
		--json $(basename $(BENCHMARKS))/backup.json

.PHONY: profile
profile: ## count the instructions of writes, reads and 90 % reads by stage, for a standalone server, a leader and a follower (Valgrind)
	cargo build --release -p zab-server -p zab-bench
	$(release)/zab-bench profile --server $(release)/zab-server

# The number of simulator seeds, and the first one.
RUNS ?= 1000
FROM ?= 0

.PHONY: sim
sim: ## simulate RUNS seeds starting at FROM; SEED=n replays one with its trace
	@cargo run -q -p zab-sim -- $(if $(SEED),$(SEED),--runs $(RUNS) --from $(FROM) --keep-going)

.PHONY: seeds
seeds: ## simulate RUNS seeds with an optimized simulator and all assertions
	cargo run --profile seeds -p zab-sim -- --runs $(RUNS) --from $(FROM) --keep-going

.PHONY: injected-bugs
injected-bugs: ## find new seeds that expose the simulator's injected bugs, when their test has become slow
	cargo run --profile seeds -p zab-sim -- --refresh

# Only the command line selects files.
FILES =

.PHONY: mutants
mutants: ## break the safety checks in one place at a time, and fail if no test notices; FILES=volume_check.rs selects files
	@e2e/mutants $(FILES)

.PHONY: fuzz
fuzz: ## fuzz each parser with up to ten million inputs; PARSER=log selects one, INPUTS=100000 is a short run
	@server/fuzz/run $(PARSER)

.PHONY: network-faults
network-faults: ## test mixed ensembles of zab-server and Apache ZooKeeper under every network fault
	cargo build --release -p zab-server
	cargo test --workspace --test interop -- --ignored --nocapture --test-threads=1 network_faults::

# Abuse scenarios to run; all by default. `target/release/zab-hostile --list` lists them.
ACT ?=

.PHONY: abuse
abuse: ## run the abuse tests against a release build; ACT=big-read runs one, SHARDS=4 sets the shards
	cargo build --release -p zab-server -p zab-e2e --bin zab-server --bin zab-hostile
	$(release)/zab-hostile $(if $(SHARDS),--shards $(SHARDS)) $(ACT)

.PHONY: migration
migration: ## migrate an Apache ZooKeeper ensemble to zab-server and back, under writing clients
	cargo build --release -p zab-server -p zab-e2e --bin zab-server --bin zab-migration
	$(release)/zab-migration

.PHONY: e2e-faults
e2e-faults: ## test the operator with faults between it and the API server (root)
	@e2e/check lab faults

.PHONY: e2e-backup
e2e-backup: ## test backups, restores and moving in, on the lab with a real S3 server (root)
	@e2e/check lab s3 backup backup_long

.PHONY: e2e
e2e: ## run the short and the long Kubernetes tests (root)
	@e2e/check lab main_job operator backup cluster installation faults backup_long

.PHONY: upgrade-test
upgrade-test: ## upgrade from the previous release under a writing client, and roll back (root)
	@e2e/check lab upgrade

.PHONY: operator-fixtures
operator-fixtures: ## record the Kubernetes objects of release RELEASE=commit as test fixtures (root)
	@RELEASE=$(RELEASE) e2e/check lab fixtures

.PHONY: server-fixtures
server-fixtures: ## record the interfaces and data directories of release RELEASE=commit as test fixtures
	@RELEASE=$(RELEASE) e2e/check server_fixtures

FLEET ?= 1,100,1000

.PHONY: fleet
fleet: ## measure the operator's memory and CPU with FLEET=1,100,1000 ensembles (root)
	cargo build --profile release-quick -p zab-operator
	@FLEET=$(FLEET) ZAB_OPERATOR="$$(realpath $(release)-quick/zab-operator)" e2e/check lab fleet
