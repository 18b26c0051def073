# SPDX-License-Identifier: Apache-2.0
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  gate:
    name: .ci/run ${{ matrix.part }}
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # Tests kill processes, whose orphans process 1 must reap. Some mount small disks, or make namespaces.
      options: --init --privileged
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: [lint, test, optimised]
    steps:
      - uses: actions/checkout@v5
      - run: apt-get update -q && apt-get install -y -q make
      # The runner owns the checkout, which the tests also clone.
      - run: git config --system --add safe.directory '*'
      - run: .ci/run ${{ matrix.part }}

  # These rows have not run yet; `make platforms` stands in for them.
  ubuntu:
    name: ${{ matrix.runner }}, Swift ${{ matrix.swift }}
    runs-on: ${{ matrix.runner }}
    container:
      image: swift:${{ matrix.swift }}-noble
      options: --init
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        swift: ["6.2", "6.3"]
    steps:
      - uses: actions/checkout@v5
      - run: apt-get update -q && apt-get install -y -q make
      - run: git config --system --add safe.directory '*'
      # It installs the libraries and the servers that the tests need.
      - if: matrix.swift == '6.3'
        run: make test
      # `make test` limits the tests that run at once, which Swift 6.2 cannot do.
      - if: matrix.swift == '6.2'
        run: make packages && Tests/Tooling/Platforms/swift-6.2 .build

  vapor:
    name: Vapor
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-noble
      options: --init
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: apt-get update -q && apt-get install -y -q make
      - run: make vapor

  # On macOS, the manifest leaves out the programs and the tests that need Linux.
  macos:
    name: ${{ matrix.runner }}, Xcode ${{ matrix.xcode }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, xcode: "26.3" } # Swift 6.2
          - { runner: macos-26, xcode: "26.5" } # Swift 6.3
    env:
      DEVELOPER_DIR: /Applications/Xcode_${{ matrix.xcode }}.app
      HOLDFAST_POSTGRES_BIN: /opt/homebrew/opt/postgresql@18/bin
      # ZooKeeper's library has no file for pkg-config.
      HOMEBREW_PATHS: -Xcc -I/opt/homebrew/include -Xlinker -L/opt/homebrew/lib
    steps:
      - uses: actions/checkout@v5
      - run: brew install hiredis libpq zookeeper redis postgresql@18 pgbouncer memcached nats-server
      - run: swift build --build-tests ${{ env.HOMEBREW_PATHS }}
      - run: ulimit -n 8192 && swift test --skip-build --disable-xctest --experimental-maximum-parallelization-width 4 ${{ env.HOMEBREW_PATHS }}
