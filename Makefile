# The few commands that a checkout needs. Everything builds in the dev profile, so that one build serves all of them.

CARGO ?= cargo
CARGO_TARGET_DIR ?= target
DROVER := $(CARGO_TARGET_DIR)/debug/drover
TESTKUBE := $(CARGO_TARGET_DIR)/debug/testkube
# Where `make demo` keeps its fleet; empty: in a temporary folder that goes with it.
DIR ?=
# memory, or kube for three real clusters (needs Go as well).
CLUSTERS ?= memory

ifeq ($(CLUSTERS)$(if $(DIR),+),kube+)
$(error DIR keeps clusters in memory only: real ones are made anew each time)
endif

# A nextest filterset, for example ONLY='package(hub-core) and test(rollout)'.
ONLY ?=

UP := up --source examples/retail $(if $(DIR),--dir $(DIR))

.PHONY: help build spoke demo test test-upgrade test-full build-tests lint bench

help:
	@echo 'make demo                 a hub and six in-memory clusters on this machine'
	@echo 'make demo CLUSTERS=kube   a hub and three real Kubernetes clusters (needs Go 1.26)'
	@echo 'make demo DIR=fleet       the same, kept in a folder'
	@echo 'make build                drover, drover-hub and drover-spoke, in target/debug'
	@echo 'make spoke                the spoke as it is shipped: one static program, target/release/drover-spoke'
	@echo 'make test                 all tests, with a sample of each sweep; ONLY=FILTERSET picks some'
	@echo 'make test-upgrade         upgrade a running fleet from the baseline release'
	@echo 'make test-full            all tests with complete sweeps, and the upgrade'
	@echo 'make lint                 format, clippy, declarations, licences'
	@echo 'make bench                speed against references taken in the same run (an hour)'

build:
	$(CARGO) build -p hub-server -p hub-cli -p spoke-agent

# It is built for the target by name: only then does linking it statically leave build scripts and macros alone.
HOST = $(shell rustc -vV | sed -n 's/^host: //p')
spoke:
	RUSTFLAGS='-C target-feature=+crt-static' $(CARGO) build --profile spoke --target $(HOST) -p spoke-agent
	install -D $(CARGO_TARGET_DIR)/$(HOST)/spoke/drover-spoke $(CARGO_TARGET_DIR)/release/drover-spoke

demo: build
ifeq ($(CLUSTERS),kube)
	$(CARGO) run --quiet -p tests-tools --bin testkube -- run --clusters 3 -- $(DROVER) $(UP) '{kubeconfigs}'
else ifeq ($(CLUSTERS),memory)
	@exec $(DROVER) $(UP)
else
	@echo 'CLUSTERS is memory or kube' >&2; exit 2
endif

# Always the whole workspace: a subset gives most dependencies other features, which compiles them again.
build-tests:
	$(CARGO) build --workspace --all-targets

# Slots, of which most tests take four: see .config/nextest.toml.
NEXTEST = $(TESTKUBE) test --workspace --test-threads $$(($$(nproc) * 8))

# A complete run needs every tool. Installing them first keeps a Go build from starving running tests.
test: build-tests
	$(TESTKUBE) preflight
ifeq ($(ONLY),)
	$(TESTKUBE) build >/dev/null
	$(NEXTEST)
	$(CARGO) test --quiet --workspace --doc
else
	$(NEXTEST) --filterset '$(ONLY)'
endif

test-upgrade: build-tests
	$(TESTKUBE) test --workspace --profile upgrade --no-capture

test-full:
	DROVER_TEST_FULL=1 NEXTEST_PROFILE=full $(MAKE) test
	$(MAKE) test-upgrade

lint: build-tests
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets -- -D warnings
	$(DROVER) lint examples/retail
	@if command -v cargo-deny >/dev/null; then cargo deny check bans licenses sources; \
	else echo 'cargo-deny is not installed, so licences were not looked at (cargo install cargo-deny)' >&2; fi

# In the release profile, with the hub as a process of its own, and the spoke as it is shipped.
bench: spoke
	$(CARGO) run --release --quiet -p tests-tools --bin testkube -- preflight
	$(CARGO) run --release --quiet -p tests-tools --bin testkube -- build etcd kwok
	$(CARGO) build --release -p hub-server -p hub-cli -p tests-bench
	$(CARGO_TARGET_DIR)/release/tests-bench
