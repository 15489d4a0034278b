# build, demo, the tests and plain Cargo use the same profile and features, so each crate is compiled once.

MAKEFLAGS += --no-print-directory

CARGO ?= cargo
CARGO_TARGET_DIR ?= target
DROVER := $(CARGO_TARGET_DIR)/debug/drover
TESTKUBE := $(CARGO_TARGET_DIR)/debug/testkube
# The folder in which `make demo` keeps its state. If empty, a temporary folder is used and deleted on exit.
DIR ?=
# memory, or kube for three real clusters (needs Go).
CLUSTERS ?= memory

ifeq ($(CLUSTERS)$(if $(DIR),+),kube+)
$(error DIR cannot be used with CLUSTERS=kube, because real clusters are recreated on each run)
endif

# A nextest filterset, for example ONLY='package(hub-core) and test(rollout)'. For the node tests, a part of a name.
ONLY ?=
# The folder of tests/node/applications whose releases `make test-node-store` plays.
APPLICATION = store

# The fuzz targets that `make fuzz` runs, and the seconds for each.
FUZZ ?= deltas chunks tokens binding page-tokens
FUZZ_SECS ?= 600

# `make install` writes to $(DESTDIR)$(PREFIX)/bin.
PREFIX ?= $(HOME)/.local
HOST = $(shell rustc -vV | sed -n 's/^host: //p')
# The Rust target of release builds: x86_64-unknown-linux-gnu or aarch64-unknown-linux-gnu.
TARGET ?= $(HOST)
# The targets of `make dist`. With both, it also writes multi-architecture images.
TARGETS ?= $(TARGET)
ARM64 := aarch64-unknown-linux-gnu
# The folder that `make dist` writes to.
DIST ?= dist
# Where the images will be pushed, such as registry.example.com/acme. The packaged charts and CLI then default to them.
REGISTRY ?=
# The cosign key with which `make dist` signs the checksums: a file, env://NAME or a KMS address.
SIGNING_KEY ?=
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -1)
ifneq ($(REGISTRY),)
export DROVER_RELEASE_SPOKE_IMAGE := $(REGISTRY)/drover-spoke:$(VERSION)
endif
# `make dist` replaces it with cargo-auditable.
BUILD = $(CARGO) build
RELEASE = $(CARGO_TARGET_DIR)/$(TARGET)/release
SPOKE = $(CARGO_TARGET_DIR)/$(TARGET)/spoke/drover-spoke

.PHONY: help build release spoke install dist dist-cli check-tag publish docs demo test test-sweeps test-smoke test-system test-arm64 test-dist test-node test-node-matrix test-node-store test-node-short test-operators test-upgrade test-full build-tests lint advisories fuzz bench bench-engine

help:
	@echo 'make demo                 run a hub and eleven in-memory clusters on this machine'
	@echo 'make demo CLUSTERS=kube   run a hub and three real Kubernetes clusters (needs Go 1.27)'
	@echo 'make demo DIR=fleet       run the in-memory demo and keep its state in a folder'
	@echo 'make build                build drover, drover-hub and drover-spoke in target/debug'
	@echo 'make release              build drover and drover-hub with the release profile'
	@echo 'make spoke                build the static release binary target/release/drover-spoke'
	@echo 'make install              install the three programs in ~/.local/bin, or in PREFIX/bin'
	@echo 'make dist                 build the archive, images and charts in dist; TARGETS lists the Rust targets'
	@echo 'make dist-cli             build an archive with only the CLI, for this Mac'
	@echo 'make publish              push the images and charts in dist to REGISTRY, and draft a GitHub release'
	@echo 'make docs                 build the manual as a searchable site in target/book'
	@echo 'make test                 run the unit tests and a sample of each sweep; ONLY=FILTERSET selects among them'
	@echo 'make test-sweeps          run the whole sweeps, and the slow tests that need no cluster or browser'
	@echo 'make test-smoke           deploy through three replicas to a real API server, and open the console'
	@echo 'make test-system          run all tests with real API servers, Git servers and a browser'
	@echo 'make test-arm64           build for arm64, and run the spoke and the CLI under qemu-user'
	@echo 'make test-dist            build the packages, and run the images with the charts in bubblewrap'
	@echo 'make test-node            build the packages, and test rollouts on real Pods; needs root or a throwaway cluster'
	@echo 'make test-node-matrix     good and bad releases on three disturbed nodes, with debug builds; part of test-node'
	@echo 'make test-node-store      41 releases of a store with PostgreSQL and nginx, with debug builds; part of test-node'
	@echo 'make test-node-short      the quick node tests, with debug builds instead of the packages'
	@echo 'make test-operators       releases beside Argo Rollouts, Flagger, Cluster API and the Prometheus operator; needs root and Go'
	@echo 'make test-upgrade         test upgrading a running fleet from each earlier release'
	@echo 'make test-full            run the longest sweeps, and the system, upgrade, package and arm64 tests; no node tests'
	@echo 'make lint                 check formatting, clippy, scripts, the example declarations, dependencies and the site'
	@echo 'make advisories           download the RustSec database and check it; make lint then uses it too'
	@echo 'make fuzz                 fuzz five parsers for ten minutes each; FUZZ=NAME and FUZZ_SECS=SECONDS change that'
	@echo 'make bench                write the figures of docs/benchmarks.md, in under an hour; LONG=1 adds the long ones'
	@echo 'make bench-engine         compare the time, memory and log of a release with those of 0.5.0'

build:
	$(CARGO) build --bin drover --bin drover-hub --bin drover-spoke

# Another architecture needs its Rust target and GNU cross compiler, such as Debian's gcc-aarch64-linux-gnu.
CROSS = $(if $(filter $(TARGET),$(HOST)),,--config 'target.$(TARGET).linker="$(subst -unknown,,$(TARGET))-gcc"')

release:
	$(BUILD) --locked --release --target $(TARGET) $(CROSS) -p hub-server -p hub-cli

# With an explicit --target, static linking does not apply to build scripts and procedural macros.
spoke:
	RUSTFLAGS='-C target-feature=+crt-static' $(BUILD) --locked --profile spoke --target $(TARGET) $(CROSS) -p spoke-agent
	$(if $(CROSS),,install -D $(SPOKE) $(CARGO_TARGET_DIR)/release/drover-spoke)

install: release spoke
	install -D -t '$(DESTDIR)$(PREFIX)/bin' $(RELEASE)/drover $(RELEASE)/drover-hub $(SPOKE)

# Prints the paths of pinned tools, and installs them first if necessary.
TOOLS = $(CARGO) run --locked --quiet --bin testkube -- build

# cargo-auditable records the crates in each program, for the SBOMs and for scanners.
dist:
	$(REQUIRE) dist
	auditable=$$($(TOOLS) cargo-auditable) && for target in $(TARGETS); do \
	  $(MAKE) release spoke TARGET=$$target BUILD="$$auditable auditable build" || exit; \
	done
	$(CARGO) run --locked --quiet -p deploy-dist -- \
	  --targets $(sort $(TARGETS)) --target-dir '$(CARGO_TARGET_DIR)' --out '$(DIST)' \
	  $(if $(REGISTRY),--registry '$(REGISTRY)') $(if $(SIGNING_KEY),--signing-key '$(SIGNING_KEY)')

# A later `make dist` in the same DIST includes this archive in its checksums.
dist-cli:
	$(CARGO) build --locked --release -p hub-cli
	mkdir -p '$(DIST)' $(CARGO_TARGET_DIR)/drover-$(VERSION)
	cp $(CARGO_TARGET_DIR)/release/drover LICENSE $(CARGO_TARGET_DIR)/drover-$(VERSION)/
	tar -C $(CARGO_TARGET_DIR) -czf "$(DIST)/drover-$(VERSION)-$$(uname -s | tr A-Z a-z)-$$(uname -m).tar.gz" drover-$(VERSION)

check-tag:
	@test '$(TAG)' = v$(VERSION) || { echo 'the tag is "$(TAG)", but Cargo.toml has version $(VERSION)' >&2; exit 1; }
	@grep -qx '## $(VERSION)' CHANGELOG.md || { echo 'CHANGELOG.md has no heading "## $(VERSION)"' >&2; exit 1; }

publish: check-tag
	crane=$$($(TOOLS) crane) && helm=$$($(TOOLS) helm) && \
	  CRANE=$$crane HELM=$$helm deploy/publish.sh '$(DIST)' $(VERSION) '$(REGISTRY)'

docs:
	mdbook=$$($(TOOLS) mdbook) && "$$mdbook" build docs

demo:
ifeq ($(filter memory kube,$(CLUSTERS)),)
	@echo 'CLUSTERS must be memory or kube' >&2; exit 2
endif
	@exec $(CARGO) demo $(if $(filter kube,$(CLUSTERS)),--clusters 3) $(if $(DIR),--dir '$(DIR)')

build-tests:
	$(CARGO) build --workspace --all-targets

# The tiers, as nextest filtersets. `make test` has every test that is in neither SYSTEM_TESTS nor SLOW_TESTS.

# They need an API server, a browser or many processes, or are the simulator's long runs.
SYSTEM_TESTS = binary(/^(kubernetes|tools)$$/) or binary_id(=tests-cluster) \
  or binary(=wire) and not test(/^(guarantees|up)::/) \
  or binary(=sim) and test(/^(cut_offs|planted|promotion)::/) \
  or test(a_registry_serves_each_architecture) or test(the_ledger_loads_from_secrets)
# The system tests that CI runs.
SMOKE_TESTS = binary(=kubernetes) and test(/^(main_job|conformance)::/) or binary(=wire) and test(/^timeline::/)
# Only `make test-sweeps` runs these; none is a unit test. Of the saved months and seeds, `make test` keeps every tenth,
# and only `make test-full` plays the rest.
SLOW_TESTS = binary(=saved) and not test(/0$$/) \
  or binary(=wire) and test(/^guarantees::/) and not test(rename_keeps_the_way_back) \
  or binary(=sim) and test(/^(guarantees|histories|sim)::/) and not ($(SWEEP_TESTS)) \
  or binary(=renderers) and test(/^(bad_charts|bad_kustomizations|helm_runs|late|limits|lock)::/) \
  or binary(=git) and test(/^(damage|faults|images|read|remote)::/) \
  or binary(=server) and test(declarations_over_the_total_limit)
# They call `sample_or_whole`, so both `make test` and `make test-sweeps` run them.
SWEEP_TESTS = binary(=sim) and test(/many_seeds|seeds_with_freezes|generated_months|settles_and_stops/) \
  or binary(=sim) and test(/no_store_starves|an_aborted_release_stays_out/) \
  or binary(=renderers) and test(/^(comparison|plan)::/) or binary(=round_trip) \
  or binary(=fixtures) and test(/logs_replay|a_stopped_fleet/) \
  $(if $(DROVER_TEST_FULL),or binary(=migration) and test(/^released::/)) \
  or package(spoke-core) and test(/random_faults|tests::corruption::/) \
  or package(hub-views) and test(/equal_a_full_recount|fault_of_a_covered_kind/) \
  or package(tests-model) and test(/keep_the_guarantees/) \
  or package(tests-delivery) and test(generated_months) \
  or test(amended_goals_equal) or test(reused_work_equals)

SELECTED = $(if $(ONLY),and ($(ONLY)))
WITHOUT_SAVED = $(if $(DROVER_TEST_FULL),,and not binary(=saved))
# --test-threads counts slots, and most tests take four; see .config/nextest.toml.
THREADS = --test-threads $$(($$(nproc) * 8))
QUICK_PACKAGES = --workspace --exclude tests-bench --exclude tests-cluster --exclude tests-node
# Only micromamba can install Kubernetes 1.30. prerequisites.sh says so.
OBTAINABLE = $(if $(shell command -v micromamba),,and not test(two_api_servers_get_different_output))

# Recipes call it before they build. As two prerequisites, `make -j` would run both at once.
REQUIRE = @tests/tools/prerequisites.sh

# ONLY can also select slow tests.
test:
	$(REQUIRE) quick $(if $(ONLY),--some)
	$(CARGO) build $(QUICK_PACKAGES) --all-targets
	$(TESTKUBE) test --tier quick $(QUICK_PACKAGES) $(THREADS) \
	  --filterset 'not ($(SYSTEM_TESTS)) $(or $(SELECTED),and not ($(SLOW_TESTS)))'

test-sweeps:
	$(REQUIRE) quick $(if $(ONLY),--some)
	$(MAKE) build-tests
	DROVER_TEST_SWEEPS=1 $(TESTKUBE) test --tier quick --workspace $(THREADS) \
	  --filterset '($(SWEEP_TESTS) or $(SLOW_TESTS) or package(tests-bench)) $(or $(SELECTED),$(WITHOUT_SAVED))'
	$(if $(ONLY),,$(CARGO) test --quiet --workspace --doc)

# Installing the tools first keeps a Go build from starving running tests.
test-smoke:
	$(REQUIRE) smoke
	$(MAKE) build-tests
	$(TESTKUBE) build chromium node >/dev/null
	$(TESTKUBE) test --workspace $(THREADS) --filterset '($(SMOKE_TESTS)) $(SELECTED)'

test-system:
	$(REQUIRE) system $(if $(ONLY),--some)
	$(MAKE) build-tests
	$(if $(ONLY),,$(TESTKUBE) build >/dev/null)
	$(TESTKUBE) test --workspace $(THREADS) --filterset '($(SYSTEM_TESTS)) $(OBTAINABLE) $(SELECTED)'

test-upgrade:
	$(REQUIRE) system --some
	$(MAKE) build-tests
	$(TESTKUBE) test --workspace --profile upgrade --no-capture $(if $(ONLY),--filterset '$(ONLY)')

test-dist:
	$(REQUIRE) system
	$(MAKE) dist build-tests
	DROVER_DIST='$(abspath $(DIST))' $(TESTKUBE) test --workspace --profile dist

test-arm64:
	$(REQUIRE) system --some
	$(MAKE) build-tests
	$(MAKE) install TARGET=$(ARM64) DESTDIR= PREFIX='$(CARGO_TARGET_DIR)/arm64'
	DROVER_ARM64='$(abspath $(CARGO_TARGET_DIR))/arm64/bin' $(TESTKUBE) test --workspace --profile arm64

# Unless the caller names a cluster, the tests run inside a node that cannot download anything.
NODE_TOOLS = $(if $(DROVER_TEST_KUBECONFIG),,$(TESTKUBE) node check &&) $(TESTKUBE) build busybox chromium crane helm kubectl node >/dev/null
NODE_TESTS = $(if $(DROVER_TEST_KUBECONFIG),,$(TESTKUBE) node run) $(CARGO_TARGET_DIR)/debug/tests-node $(ONLY)

test-node:
	$(REQUIRE) dist
	$(MAKE) build-tests
	$(NODE_TOOLS)
	$(MAKE) dist
	DROVER_DIST='$(abspath $(DIST))' $(NODE_TESTS)
	$(if $(ONLY)$(DROVER_TEST_KUBECONFIG),,$(MAKE) test-node-matrix DROVER_DIST='$(abspath $(DIST))')
	$(if $(ONLY)$(DROVER_TEST_KUBECONFIG),,$(MAKE) test-node-store)

# It cuts the power of nodes, so it never uses the caller's cluster. With DROVER_DIST, the spoke is the packaged one.
test-node-matrix: build-tests
	$(TESTKUBE) node check && $(TESTKUBE) build busybox crane helm kubectl node >/dev/null
	DROVER_TEST_MATRIX=1 $(TESTKUBE) node run $(CARGO_TARGET_DIR)/debug/tests-node $(ONLY)

test-node-store: build-tests
	$(TESTKUBE) node check && $(TESTKUBE) build busybox crane helm kubectl >/dev/null
	$(CARGO_TARGET_DIR)/debug/tests-node --install $(APPLICATION)
	DROVER_TEST_APPLICATION=$(APPLICATION) $(TESTKUBE) node run $(CARGO_TARGET_DIR)/debug/tests-node $(ONLY)

test-node-short: build-tests
	$(NODE_TOOLS)
	$(if $(DROVER_TEST_KUBECONFIG),,$(CARGO_TARGET_DIR)/debug/tests-node --install store)
	DROVER_DIST= $(NODE_TESTS)

test-operators: build-tests
	$(TESTKUBE) node check && $(TESTKUBE) build busybox crane helm kubectl kustomize argo-rollouts flagger prometheus-operator cluster-api kine >/dev/null
	DROVER_TEST_OPERATORS=1 $(TESTKUBE) node run $(CARGO_TARGET_DIR)/debug/tests-node $(ONLY)

test-full:
	$(REQUIRE) system
	$(REQUIRE) dist
	$(MAKE) test
	DROVER_TEST_FULL=1 NEXTEST_PROFILE=full $(MAKE) test-sweeps test-system
	$(MAKE) test-upgrade test-dist test-arm64

lint: build-tests
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --features drover/programs -- -D warnings
	$(TESTKUBE) lint-scripts
	helm=$$($(TESTKUBE) build helm) && $(DROVER) lint examples/retail --helm "$$helm"
	$(DROVER) lint examples/promotion
	$(TESTKUBE) lint-dependencies
	mdbook=$$($(TESTKUBE) build mdbook) && "$$mdbook" build docs

advisories: build-tests
	$(TESTKUBE) lint-dependencies --download

# SanitizerCoverage works on stable Rust. With an explicit --target, it does not apply to build scripts.
FUZZ_RUSTFLAGS = -C passes=sancov-module -C llvm-args=-sanitizer-coverage-level=4 \
  -C llvm-args=-sanitizer-coverage-inline-8bit-counters -C llvm-args=-sanitizer-coverage-pc-table \
  -C llvm-args=-sanitizer-coverage-trace-compares
CORPUS = $(CARGO_TARGET_DIR)/corpus

# A failing input is saved in its target's corpus, so every later run fails until the fault is fixed.
fuzz:
	RUSTFLAGS='$(FUZZ_RUSTFLAGS)' $(CARGO) build --locked --profile fuzz --target $(HOST) -p tests-fuzz --features libfuzzer
	for name in $(FUZZ); do \
	  $(CARGO_TARGET_DIR)/$(HOST)/fuzz/fuzz -max_total_time=$(FUZZ_SECS) -max_len=8192 -timeout=10 -rss_limit_mb=1024 \
	    -artifact_prefix=$(CORPUS)/$$name/ $(CORPUS)/$$name || exit; \
	done

# The benchmarks start the programs beside their own, which are those that `make install` installs.
BENCH = $(CARGO_TARGET_DIR)/bench

bench:
	$(REQUIRE) system --some
	$(MAKE) install DESTDIR= PREFIX='$(BENCH)'
	$(BUILD) --locked --release --target $(TARGET) -p hub-server -p hub-cli -p tests-bench --bin tests-bench
	install -t '$(BENCH)/bin' $(RELEASE)/tests-bench
	'$(BENCH)/bin/tests-bench' page $(if $(ONLY),--only '$(ONLY)') $(if $(LONG),--long)

bench-engine:
	tests/scale/baseline/build.sh '$(BENCH)/baseline'
	$(CARGO) run --locked --release -p tests-scale -- '$(BENCH)/baseline/target/release/tests-scale'
