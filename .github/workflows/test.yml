name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests run brokers of earlier commits
          persist-credentials: false
      - name: Install Debian's keys, which verify the packages of the base image
        run: sudo apt-get update -q && sudo apt-get install -y -q debian-archive-keyring
      # Root is needed for the test bed's own Kubernetes and for faults of disks and networks.
      - name: Demo and tests
        run: |
          sudo git config --system --add safe.directory '*'
          sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" QUORATE_PROVIDER=local .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - name: Run the README's first commands
        run: .ci/first-minute
      - name: Test the broker, the quorate command and the pytest plugin
        run: |
          make setup
          .venv/bin/pytest tests/broker/shared/test_portability.py tests/broker/cli/dev/test_without_linux.py \
            tests/plugin/test_kafka.py
