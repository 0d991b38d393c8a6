# Tests each change, with the runners' own shellcheck and Chromium. The virtual hosts have only run on Debian, so their
# tests are left to .ci/run on a contributor's machine.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      url:
        description: Where the packages will be served
        type: string
        required: true

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        command:
          - npm test -- tools unit api
          - sudo env "PATH=$PATH" npm test -- slow-unit seeds
          - sudo env "PATH=$PATH" npm test -- root-unit quick-browser browser
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26 }
      - run: ${{ matrix.command }}

  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26 }
      - run: sudo apt-get update && sudo apt-get install --yes llvm # signs the binary for Intel Macs
      - run: npm run package -- --url="$URL"
        env:
          URL: ${{ inputs.url }}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: packages, path: dist/packages, compression-level: 1, retention-days: 1 }

  # Runs the very files that a release publishes. They were all compiled on Linux. On macOS, codesign verifies them.
  smoke:
    needs: package
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26 }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: packages, path: dist/packages }
      - run: npm run smoke
