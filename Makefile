# Shortcuts for common tasks. Each target is one script or one CMake preset: see HACKING.md.
# JOBS limits the number of parallel compiler and test processes.
JOBS ?= $(shell nproc)
export JOBS
# The system's binaries come before those in /usr/local/bin, pyenv or conda.
export PATH := /usr/bin:/usr/sbin:$(PATH)
record = $(if $(filter 1,$(RECORD)),--record)

# The words after `test-long` are names of parts, not targets.
ifneq ($(filter test-long,$(MAKECMDGOALS)),)
ifneq ($(firstword $(MAKECMDGOALS)),test-long)
$(error test-long must be the first target, because the words after it are names of parts)
endif
parts := $(wordlist 2,$(words $(MAKECMDGOALS)),$(MAKECMDGOALS))
.PHONY: test-long $(parts)
test-long:
	@tools/install-deps python
	@tools/run-tests $(parts) $(PART) $(if $(filter command,$(origin T)),$(T)) $(record)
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

.PHONY: help deps build release image demo run cluster check test coverage hostile package docs bench lint tidy fuzz clean

help:
	@echo 'make demo      three members survive a crash, corruption, a wiped disk and an accidental delete'
	@echo 'make run       a member in ./default.etcd; ARGS="--name=..." for flags'
	@echo 'make cluster   three members on this machine until Ctrl-C (development build); ARGS="--snapshot-count=..." for flags'
	@echo 'make build     optimized holdfast, holdfastctl and holdfastutl in build/release/bin'
	@echo 'make release   archives, packages, images and the Helm chart for amd64 and arm64, in dist; built on Debian 13'
	@echo 'make package   Debian packages in build/release/packages; ARCH=arm64 cross-compiles, in build/arm64'
	@echo 'make image     OCI archive for docker load, podman load; ARCH=arm64 cross-compiles'
	@echo 'make check     T=NAME builds and runs one test; PRESET=debug, test (optimized), asan or tsan'
	@echo 'make test      unit tests, simulator and core end-to-end tests (development build)'
	@echo 'make test-long [PART...]  all other tests; tools/run-tests --help lists the parts'
	@echo 'make coverage  the lines that the tests reach, for each library and in build/coverage/html'
	@echo 'make hostile   honest clients beside hostile ones: latencies and memory, beside etcd; ARGS="--seconds=2 NAME"'
	@echo 'make bench     figures beside etcd (docs/benchmarks.md)'
	@echo 'make docs      the documentation site in build/site'
	@echo 'make lint      clang-format, and clang-tidy on changed lines; ARGS=--all for all'
	@echo 'make tidy      the house rules'
	@echo 'make fuzz      every fuzz target for SECONDS_EACH of CPU time (default 60)'
	@echo 'make deps      install the Debian packages that `make test` needs'

deps:
	@tools/install-deps build dev test

build:
	@tools/install-deps build
	@tools/build release $(programs)

release:
ifeq ($(shell grep -sx 'VERSION_ID="13"' /etc/os-release),)
	@echo 'Releases are built on Debian 13. Building HEAD in a temporary Debian 13 system, which needs root.'
	@tools/install-deps clean-root
	@mkdir -p dist
	@tools/clean-root --release=13 --bind '$(CURDIR)/dist:/root/holdfast/dist' \
	  sh -c 'apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq upgrade && make release JOBS=$(JOBS)'
else
	@tools/install-deps build package rpm image $(if $(filter arm64,$(machine)),,cross)
	@tools/build release $(packed)
	@$(if $(filter arm64,$(machine)),,tools/sysroot && tools/build arm64 $(packed))
	@tools/release build/release $(if $(filter arm64,$(machine)),,build/arm64)
endif

image:
	@tools/install-deps build image $(cross:%=cross)
	@$(cross:%=tools/sysroot)
	@tools/build $(preset) $(programs)
	@tools/release --only=image --output=build build/$(preset)

demo:
	@echo 'Using an unoptimized development build; the first run takes 2 to 5 minutes on two cores. `make build` optimizes.'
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
	@tools/run-tests $@ $(record)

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
