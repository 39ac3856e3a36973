# Shortcuts for common tasks. Each target is one script or one CMake preset: see HACKING.md.
# JOBS limits the number of parallel compiler and test processes.
JOBS ?= $(shell nproc)
export JOBS

# Debian architecture for `make package` and `make image`: the host's, or arm64 to cross-compile.
ARCH ?= $(machine)
machine = $(shell dpkg --print-architecture)
cross = $(filter-out $(machine),$(ARCH))
PRESET = $(or $(cross),release)

.PHONY: help build image cross-test demo run cluster test hostile package docs bench lint tidy asan tsan fuzz deps clean

help:
	@echo 'make build   release build in build/release'
	@echo 'make image   OCI archive for docker load, podman load; ARCH=arm64 cross-compiles'
	@echo 'make demo    a member, from the first put to kill -9 and back'
	@echo 'make run     a member in ./default.etcd; ARGS="--name=..." for flags'
	@echo 'make cluster three members on this machine until Ctrl-C; ARGS="--snapshot-count=..." for flags'
	@echo 'make test    all tests, and the unit tests once more under ASan and UBSan'
	@echo 'make hostile honest clients beside hostile ones: latencies and memory, beside etcd; ARGS="--seconds=2 NAME"'
	@echo 'make package Debian packages in build/release/packages; ARCH=arm64 cross-compiles, in build/arm64'
	@echo 'make docs    the documentation site in build/site'
	@echo 'make bench   figures beside etcd (docs/benchmarks.md)'
	@echo 'make lint    clang-format and clang-tidy on changed files; ALL=1 for all'
	@echo 'make tidy    the house rules'
	@echo 'make asan    unit tests under ASan and UBSan;  make tsan  under TSan'
	@echo 'make fuzz    every fuzz target for SECONDS_EACH (default 60)'
	@echo 'make deps    install the Debian packages that are missing'

deps:
	@tools/install-deps build test lint

build:
	@tools/install-deps build
	@tools/build release

image:
	@tools/install-deps build image $(cross:%=cross)
	@tools/build $(PRESET) holdfast holdfastctl holdfastutl
	@tools/image --build build/$(PRESET)

# Adds arm64 to the machine's architectures. `tools/clean-root make cross-test` leaves the machine as it is.
cross-test:
	@tools/install-deps test
	@$(MAKE) --no-print-directory package image ARCH=arm64
	python3 test/packages/cross_test.py
	HOLDFAST_BIN=build/arm64/bin/holdfast python3 test/e2e/image_test.py

demo:
	@tools/install-deps build demo
	@tools/build release holdfast
	@tools/demo

run:
	@tools/install-deps build
	@tools/build release holdfast
	build/release/bin/holdfast $(ARGS)

cluster:
	@tools/install-deps build demo
	@tools/build release holdfast
	@tools/cluster $(ARGS)

test:
	@tools/install-deps build test
	@tools/test-all

hostile:
	@tools/install-deps build test
	@tools/build release holdfast
	@tools/reference_etcd.py || true
	@/usr/bin/python3 test/hostile/report.py $(ARGS)

package:
	@tools/install-deps build package $(cross:%=cross)
	@tools/build $(PRESET) holdfast holdfastctl holdfastutl holdfast-bench holdfast-client
	@tools/package build/$(PRESET)

docs:
	@tools/install-deps docs
	mkdocs build

bench:
	@tools/install-deps build bench
	@tools/build release
	@tools/bench $(ARGS)

lint:
	@tools/install-deps build lint
	@tools/lint

tidy:
	@tools/tidy

tsan: export TSAN_OPTIONS = suppressions=$(CURDIR)/test/tsan-suppressions.txt

asan tsan:
	@tools/install-deps build test
	@tools/build $@ unit_tests holdfast
	@tools/run-tests build/$@ --label '(unit|sanitized)'

fuzz:
	@tools/install-deps build fuzz
	@tools/build fuzz fuzz_targets
	@tools/fuzz

clean:
	rm -rf build
