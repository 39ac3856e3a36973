# Shortcuts for common tasks. Each target is one script or one CMake preset: see HACKING.md.
# JOBS limits the number of parallel compiler and test processes.
JOBS ?= $(shell nproc)
export JOBS
export PATH := $(CURDIR)/.venv/bin:$(PATH):/usr/sbin

# The words after `test-long` are names of parts, not targets.
ifneq ($(filter test-long,$(MAKECMDGOALS)),)
ifneq ($(firstword $(MAKECMDGOALS)),test-long)
$(error test-long must be the first target, because the words after it are names of parts)
endif
parts := $(wordlist 2,$(words $(MAKECMDGOALS)),$(MAKECMDGOALS))
.PHONY: test-long $(parts)
test-long:
	@tools/install-deps python
	@tools/run-tests $(parts) $(PART) $(if $(filter command,$(origin T)),$(T))
$(parts):
	@:
else

# Debian architecture for `make package` and `make image`: the host's, or arm64 to cross-compile.
ARCH ?= $(machine)
machine = $(shell dpkg --print-architecture)
cross = $(if $(filter-out $(machine) arm64,$(ARCH)),$(error ARCH must be $(machine) or arm64),$(filter-out $(machine),$(ARCH)))
preset = $(or $(cross),release)
programs = holdfast holdfastctl holdfastutl
packed = $(programs) holdfast-bench holdfast-client
comma = ,
release_cross = $(filter-out $(machine),arm64)
release_toolchains = g++,cmake,python3$(if $(release_cross),$(comma)aarch64-linux-gnu-g++)

.PHONY: help deps build install release image demo run cluster check test coverage hostile package docs bench lint tidy fuzz clean

help:
	@echo 'Try it:'
	@echo '  make demo        Show three members surviving a crash, corruption, a wiped disk and an accidental delete'
	@echo '  make cluster     Run three local members until Ctrl-C (development build); ARGS="FLAG..." adds server flags'
	@echo '  make run         Run one member with its data in ./default.etcd; ARGS="FLAG..." adds server flags'
	@echo
	@echo 'Build:'
	@echo '  make build       Build optimized binaries in build/release/bin'
	@echo '  make install     Build and install them, with units and manual pages, in PREFIX (default: /usr/local); takes DESTDIR'
	@echo '  make package     Build Debian packages in build/release/packages; ARCH=arm64 cross-compiles into build/arm64'
	@echo '  make image       Build a container image for `docker load` or `podman load`; ARCH=arm64 cross-compiles'
	@echo '  make release     Build all release files for amd64 and arm64 in dist, using Debian 13'
	@echo '  make docs        Build the documentation site in build/site'
	@echo '  make clean       Delete build and dist'
	@echo
	@echo 'Test:'
	@echo '  make test        Run the unit tests, the simulator and the core end-to-end tests (development build)'
	@echo '  make check       Build and run the test T=NAME; PRESET=debug, test (optimized), asan or tsan selects the build'
	@echo '  make test-long   Run the long tests, or only the parts that you name; `tools/run-tests --help` lists them'
	@echo '  make coverage    Report line coverage by library, and in build/coverage/html'
	@echo '  make fuzz        Run every fuzz target for SECONDS_EACH seconds of CPU time (default: 60)'
	@echo '  make lint        Lint changed C++ lines, and new Python, shell and JavaScript files; ARGS=--help lists options'
	@echo '  make tidy        Check the coding rules in HACKING.md'
	@echo '  make deps        Install the packages that `make test` needs'
	@echo
	@echo 'Measure:'
	@echo '  make bench       Compare performance with etcd; see docs/benchmarks.md'
	@echo '  make hostile     Compare latency and memory use with etcd while under attack; ARGS="--seconds=2 NAME" runs one attack'

deps:
	@tools/install-deps build dev test

build:
	@tools/install-deps build
	@tools/build release $(programs)

install: export PREFIX ?= /usr/local
install:
	@tools/install-deps build install
	@tools/build release $(packed)
	cmake --install build/release --prefix "$$PREFIX"

# A release is built with the pinned toolchains, whatever PATH has, so that others can reproduce it.
release:
ifeq ($(shell grep -sx 'VERSION_ID="13"' /etc/os-release),)
	@echo 'Releases are built on Debian 13. Building HEAD in a temporary Debian 13 system, which needs root.'
	@tools/install-deps clean-root
	@mkdir -p dist
	@tools/clean-root --release=13 --toolchains=$(release_toolchains) --bind '$(CURDIR)/dist:/root/holdfast/dist' \
	  sh -c 'apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq upgrade && make release JOBS=$(JOBS)'
else
	@set -e; bin=$$(tools/toolchains install $(subst $(comma), ,$(release_toolchains))); export PATH="$$bin:$$PATH"; \
	  tools/install-deps build package rpm image $(if $(release_cross),cross); \
	  tools/build release $(packed); \
	  $(if $(release_cross),tools/sysroot; tools/build arm64 $(packed);) \
	  tools/release build/release $(release_cross:%=build/%)
endif

image:
	@tools/install-deps build image $(cross:%=cross)
	@$(cross:%=tools/sysroot)
	@tools/build $(preset) $(programs)
	@tools/release --only=image --output=build build/$(preset)

demo:
	@echo 'Using an unoptimized development build; the first run takes about 4 minutes on two cores. `make build` optimizes.'
	@tools/install-deps build dev demo
	@tools/build dev holdfast holdfastctl
	@tools/demo

run:
	@tools/install-deps build
	@tools/build release holdfast
	build/release/bin/holdfast $(ARGS)

cluster:
	@tools/install-deps build dev demo
	@tools/build dev holdfast holdfastctl
	@tools/cluster $(ARGS)

check: deps
	@tools/run-tests --check='$(T)' $(PRESET:%=--preset=%)

test coverage: deps
	@tools/run-tests $@

hostile:
	@tools/install-deps build test
	@tools/build release holdfast
	@tools/reference_etcd.py
	@python3 test/hostile/report.py $(ARGS)

package:
	@tools/install-deps build package $(cross:%=cross)
	@$(cross:%=tools/sysroot)
	@tools/build $(preset) $(packed)
	@tools/release --only=debs --output=build/$(preset)/packages build/$(preset)

docs:
	@tools/install-deps docs
	mkdocs build

bench:
	@tools/install-deps build bench
	@tools/build bench
	@tools/benchmarks/bench $(ARGS)

lint:
	@tools/install-deps build dev test lint
	@tools/lint $(ARGS)

tidy:
	@tools/install-deps python
	@tools/tidy

fuzz:
	@tools/install-deps build dev sanitizers
	@tools/build fuzz fuzz_targets
	@tools/fuzz

clean:
	rm -rf build dist

endif
