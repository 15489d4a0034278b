# build, demo and the tests use the same profile and features, so each crate is compiled once.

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

UP := up --source examples/retail $(if $(DIR),--dir $(DIR))

.PHONY: help build release spoke install dist dist-cli check-tag publish docs demo test test-system test-arm64 test-dist test-node test-node-matrix test-node-store test-node-short test-upgrade test-full build-tests lint advisories fuzz bench

help:
	@echo 'make demo                 run a hub and eleven in-memory clusters on this machine'
	@echo 'make demo CLUSTERS=kube   run a hub and three real Kubernetes clusters (needs Go 1.26)'
	@echo 'make demo DIR=fleet       run the in-memory demo and keep its state in a folder'
	@echo 'make build                build drover, drover-hub and drover-spoke in target/debug'
	@echo 'make spoke                build the static release binary target/release/drover-spoke'
	@echo 'make install              install the three programs in ~/.local/bin, or in PREFIX/bin'
	@echo 'make dist                 build the archive, images and charts in dist; TARGETS lists the Rust targets'
	@echo 'make dist-cli             build an archive with only the CLI, for this Mac'
	@echo 'make publish              push the images and charts in dist to REGISTRY, and draft a GitHub release'
	@echo 'make docs                 build the manual as a searchable site in target/book'
	@echo 'make test                 run the tests that need no cluster or browser; ONLY=FILTERSET selects among them'
	@echo 'make test-system          run the other tests, with real API servers, Git servers and a browser'
	@echo 'make test-arm64           build for arm64, and run the spoke and the CLI under qemu-user'
	@echo 'make test-dist            build the packages, and run the images with the charts in bubblewrap'
	@echo 'make test-node            build the packages, and test rollouts on real Pods; needs root or a throwaway cluster'
	@echo 'make test-node-matrix     good and bad releases on three disturbed nodes, with debug builds; part of test-node'
	@echo 'make test-node-store      41 releases of a store with PostgreSQL and nginx, with debug builds; part of test-node'
	@echo 'make test-node-short      the quick node tests, with debug builds instead of the packages'
	@echo 'make test-upgrade         test upgrading a running fleet from each earlier release'
	@echo 'make test-full            run all tests with complete sweeps, and the upgrade, package and arm64 tests'
	@echo 'make lint                 check formatting, clippy, scripts, the example declarations, dependencies and the site'
	@echo 'make advisories           download the RustSec database and check it; make lint then uses it too'
	@echo 'make fuzz                 fuzz five parsers for ten minutes each; FUZZ=NAME and FUZZ_SECS=SECONDS change that'
	@echo 'make bench                run the benchmarks and the soak test (about three hours)'

# The tests need this feature. Without it here, they would compile tokio and all that uses it again.
TEST_FEATURES := --features tokio/test-util
PROGRAMS := -p hub-server -p hub-cli -p spoke-agent

build:
	$(CARGO) build $(PROGRAMS) $(TEST_FEATURES)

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
TOOLS = $(CARGO) run --locked --quiet -p tests-tools --bin testkube -- build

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

# The demo can do without Helm, so it never waits for a Go build: only micromamba installs a prebuilt one.
INSTALLS_HELM = $(shell command -v helm >/dev/null || command -v micromamba)
WITH_HELM = $(if $(INSTALLS_HELM),helm=$$(timeout --foreground 120 $(TESTKUBE) build helm) && PATH="$$PATH:$${helm%/*}";)

demo:
	$(CARGO) build $(PROGRAMS) $(if $(INSTALLS_HELM)$(filter kube,$(CLUSTERS)),-p tests-tools) $(TEST_FEATURES)
ifeq ($(CLUSTERS),kube)
	@$(WITH_HELM) exec $(TESTKUBE) run --clusters 3 -- $(DROVER) $(UP) '{kubeconfigs}'
else ifeq ($(CLUSTERS),memory)
	@$(WITH_HELM) exec $(DROVER) $(UP)
else
	@echo 'CLUSTERS must be memory or kube' >&2; exit 2
endif

# Always build the whole workspace: a subset enables different features, which recompiles most dependencies.
build-tests:
	$(CARGO) build --workspace --all-targets

# The tests that need an API server, a browser or many processes, and the simulator's long runs. `make test` has all
# others, so each is in one tier.
SYSTEM_TESTS = package(tests-cluster) or package(tests-tools) and kind(test) \
  or package(tests-wire) and kind(test) and not test(/^(guarantees|up)::/) \
  or package(tests-sim) and test(/^(cut_offs|planted|promotion)::/) \
  or test(a_registry_serves_each_architecture) or test(the_ledger_loads_from_secrets)
SELECTED = $(if $(ONLY),and ($(ONLY)))
# --test-threads counts slots, and most tests take four; see .config/nextest.toml.
NEXTEST_FLAGS = --workspace --test-threads $$(($$(nproc) * 8))

# Recipes call it before `$(MAKE) build-tests`. As two prerequisites, `make -j` would run both at once.
REQUIRE = @tests/tools/prerequisites.sh

test:
	$(REQUIRE) quick $(if $(ONLY),--some)
	$(MAKE) build-tests
	$(TESTKUBE) test --tier quick $(NEXTEST_FLAGS) --filterset 'not ($(SYSTEM_TESTS)) $(SELECTED)'
	$(if $(ONLY),,$(CARGO) test --quiet --workspace --doc)

# A complete run needs every tool. Installing them first keeps a Go build from starving running tests.
test-system:
	$(REQUIRE) system $(if $(ONLY),--some)
	$(MAKE) build-tests
	$(if $(ONLY),,$(TESTKUBE) build >/dev/null)
	$(TESTKUBE) test $(NEXTEST_FLAGS) --filterset '($(SYSTEM_TESTS)) $(SELECTED)'

test-upgrade:
	$(REQUIRE) system --some
	$(MAKE) build-tests
	$(TESTKUBE) test --workspace --profile upgrade --no-capture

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

test-full:
	$(REQUIRE) system
	$(REQUIRE) dist
	DROVER_TEST_FULL=1 NEXTEST_PROFILE=full $(MAKE) test test-system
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

# Benchmarks use release builds, a separate hub process and the static spoke.
bench:
	$(REQUIRE) system --some
	$(MAKE) spoke
	$(CARGO) run --release --quiet -p tests-tools --bin testkube -- build etcd kwok
	$(CARGO) build --release -p hub-server -p hub-cli -p tests-bench
	$(CARGO_TARGET_DIR)/release/tests-bench
