# SPDX-License-Identifier: Apache-2.0
# `make demo` and `make test` are all that a bare Debian 12 with a Swift 6.3 toolchain needs.

SHELL := /bin/sh
SWIFT ?= swift
PREFIX ?= /usr/local
# Where `make package` puts the package.
OUTPUT ?= .build
# Where `make test`, `make traits` and `make optimised` compile.
BUILD ?= .build
TRAITS_BUILD ?= $(if $(ONE_BUILD),$(BUILD),.build-traits)
OPTIMISED_BUILD ?= .build-optimised

# SwiftPM passes the definitions of several traits in random order; without a fixed order nearly every build compiles all anew.
# Only builds get that variable, so that tests iterate over dictionaries as production does.
unexport SWIFT_DETERMINISTIC_HASHING
# Compilers allocate gigabytes; with huge pages they take a tenth less time. Only glibc reads that setting.
COMPILE := SWIFT_DETERMINISTIC_HASHING=1 GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864

# Subjects of `make test` and `make faults`, such as redis,zookeeper; all when empty.
ONLY ?=
export HOLDFAST_ONLY := $(ONLY)
# A regular expression for the tests that `make test` runs, such as LockTableTests; all when empty.
FILTER =
export HOLDFAST_FILTER := $(value FILTER)
# $(call choose-tests,KINDS) selects what the manifest declares. Without ONLY, FILTER decides the subjects.
choose-tests = HOLDFAST_TESTS=$(1) HOLDFAST_ONLY="$(or $(ONLY),$$(.ci/subjects.py "$$HOLDFAST_FILTER" $(1)))"
# VERBOSE=yes shows the output of all tests while they run.
export HOLDFAST_VERBOSE := $(VERBOSE)
# SwiftPM finds tests by an index, which needs nothing of Swift's own modules; to index those takes a quarter of the time.
INDEX := -Xswiftc -index-ignore-system-modules -Xswiftc -index-ignore-clang-modules
# The compiler's checks of its own intermediate code do not change the program; `Packaging/build` leaves them out too.
UNCHECKED := $(foreach option,-sil-verify-none -disable-sil-ownership-verifier -disable-ast-verifier -disable-llvm-verify \
	-disable-round-trip-debug-types,-Xswiftc -Xfrontend -Xswiftc $(option))
# By default, tests have only the line numbers that backtraces need. DEBUG_INFO=dwarf adds variables for a debugger.
DEBUG := -debug-info-format $(or $(DEBUG_INFO),none -Xswiftc -gline-tables-only)
# What tests are compiled with. TLS brings BoringSSL, a quarter of the whole build: `make faults ONLY=tls`.
TRAITS := $(INDEX) $(UNCHECKED) $(DEBUG) --traits Tracing,ServiceLifecycle,Postgres,ZooKeeper

TESTS := $(TRAITS) --scratch-path "$(BUILD)"
TEST_KINDS := unit,integration
TEST_PRODUCTS := --product holdfastPackageTests

# Further kinds of tests that `make traits` compiles, such as fault.
ALSO ?=
TRAIT_KINDS := trait,$(ALSO)
# What `make traits` tests: all traits, most of them with packages that nothing else needs.
EXTRAS := --scratch-path "$(TRAITS_BUILD)" $(INDEX) $(UNCHECKED) $(DEBUG) \
	--traits Tracing,ServiceLifecycle,Postgres,ZooKeeper,Configuration,Macros,Hummingbird,HTTPClient,LZ4,Snappy,Zstd,Encryption,Protobuf,YAML,TLS,ServerTLS

# With ONE_BUILD=yes, as in .ci/run, `make test` compiles everything with all traits, and `make traits` uses that build.
ifdef ONE_BUILD
TESTS := $(EXTRAS)
TEST_KINDS := unit,integration,example,trait,fault,fuzz,soak
TRAIT_KINDS := $(TEST_KINDS)
TEST_PRODUCTS := --build-tests
endif

# Further traits for `program`, `install` and `package`, such as YAML; `Packaging/build` has the usual ones.
WITH ?=
export WITH

LIBRARIES := libhiredis-dev libpq-dev libsqlite3-dev zlib1g-dev libzookeeper-mt-dev
COMPRESSIONS := liblz4-dev libsnappy-dev libzstd-dev
ZOOKEEPER := libzookeeper-java libslf4j-java openjdk-17-jre-headless
SERVERS := less tmux xz-utils redis-server postgresql pgbouncer memcached nats-server python3-pymemcache $(ZOOKEEPER)

list-targets = grep -hE '^[a-z-]+:.*\#\# ' $(1) | sed -E 's/:.*\#\# /\t/' | expand -t $(2)

.PHONY: help-all test-build help demo unit packages test check lint format instructions docs install command program package clean

help: ## List the main targets
	@$(call list-targets,Makefile,14)

help-all: ## List the further checks and benchmarks
	@$(call list-targets,Tests/checks.mk,22)

demo: ## Show crashes, readers and writers, and a deadlock
	@.ci/bootstrap libsqlite3-dev
	@.ci/say .build-demo "compiling the demo" "2 minutes"
	@$(COMPILE) $(SWIFT) build --scratch-path .build-demo --product holdfast-demo
	@echo "four processes share a cache; when it expires, the one that holds the lock rebuilds it" >&2
	@echo "one of them will be killed during a rebuild, and one stopped until its lease has ended" >&2
	@echo "then two readers keep a writer waiting, and two transfers run into a deadlock" >&2
	@.build-demo/debug/holdfast-demo

unit: ## Run the unit tests, which need no server (FILTER=LockTableTests)
	@.ci/bootstrap python3 $(LIBRARIES)
	@.ci/say "$(BUILD)" "compiling the unit tests" "$(if $(ONLY)$(value FILTER),2,10) minutes"
	@export $(call choose-tests,unit); \
		$(COMPILE) .ci/quietly $(SWIFT) build $(TESTS) $(TEST_PRODUCTS) && .ci/test $(SWIFT) test $(TESTS) --skip-build

# The libraries and servers of `make test`.
packages:
	@.ci/bootstrap python3 $(LIBRARIES) $(SERVERS) $(if $(ONE_BUILD),$(COMPRESSIONS))

test-build: packages
	@.ci/say "$(BUILD)" "compiling the tests" "16 minutes"
	@$(call choose-tests,$(TEST_KINDS)) $(COMPILE) .ci/quietly $(SWIFT) build $(TESTS) $(TEST_PRODUCTS)

test: test-build ## Run the unit and integration tests (ONLY=redis or FILTER=name)
	@$(call choose-tests,$(TEST_KINDS)) .ci/test $(SWIFT) test $(TESTS) --skip-build

check: ## Run the further checks that your changes need (LIST=yes)
	@.ci/further.py "$(or $(BASE),main)" $(if $(filter yes,$(LIST)),--list)

lint: ## Check format, documentation and house rules
	@.ci/bootstrap shellcheck python3-pip
	@$(SWIFT) format lint --strict --parallel --recursive Sources Tests Benchmarks Package.swift Examples/Sources Examples/VaporShop Examples/Package.swift
	@.ci/lint-scripts
	@.ci/house-rules
	@.ci/dependencies.py
	@.ci/release.py
	@python3 Tests/Stress/Chaos/mutants.py --check
	@python3 Tests/Stress/Chaos/load_mutants.py --check

format: ## Format the sources in place
	@$(SWIFT) format --in-place --parallel --recursive Sources Tests Benchmarks Package.swift Examples/Sources Examples/VaporShop Examples/Package.swift

instructions: optimised-build ## Check the instruction budgets of hot paths (ONLY='local miss')
	@.ci/bootstrap valgrind postgresql
	@python3 -B Benchmarks/instructions.py "$(OPTIMISED_BUILD)/release/HoldfastOptimisedChecks" --swift "$(SWIFT)" --only "$$HOLDFAST_ONLY"

docs: ## Build the API reference in .build-docs
	@.ci/bootstrap python3 $(LIBRARIES) $(COMPRESSIONS)
	@.ci/say "$(TRAITS_BUILD)" "compiling the libraries with all traits" "10 minutes"
	@$(COMPILE) .ci/quietly $(SWIFT) build $(EXTRAS)
	@.ci/docs.py "$(TRAITS_BUILD)/debug" .build-docs
	@echo "to read it, run 'python3 -m http.server --bind 127.0.0.1 --directory .build-docs' and open http://127.0.0.1:8000"

install: program ## Install holdfast and its server (PREFIX=/usr/local)
	@Packaging/install .build/release/holdfast "$(PREFIX)" "$(DESTDIR)"
	@echo "installed holdfast and holdfast-serve in $(DESTDIR)$(PREFIX)/bin"

# The optimised `holdfast`.
command:
	@.ci/bootstrap python3 binutils $(LIBRARIES) $(COMPRESSIONS)
	@.ci/say .build/release/holdfast "compiling an optimised holdfast" "8 minutes"
	@$(COMPILE) Packaging/build "$(SWIFT)" holdfast

# Both optimised programs, for `install` and `package`. The server adds only its own modules to the build.
program: command
	@.ci/say .build/release/holdfast-serve "compiling an optimised holdfast-serve" "4 minutes"
	@$(COMPILE) Packaging/build "$(SWIFT)" holdfast-serve

package: program ## Build a Debian package (OUTPUT=.build)
	@.ci/bootstrap dpkg-dev
	@Packaging/package .build/release/holdfast "$(OUTPUT)"

clean: ## Remove what was built
	@rm -rf .build .build-chaos .build-soak .build-demo .build-docs .build-tls .build-oldest .build-optimised .build-platforms .build-traits .build-vapor .build-fuzz .build-thread .build-address

include Tests/checks.mk
