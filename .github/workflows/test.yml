# Runs the static checks and `npm test`. release.yml calls this workflow before it publishes.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    container: node:26-bookworm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install the C and C++ formatter
        run: |
          apt-get update -qq
          apt-get install -qq --no-install-recommends clang-format-14
      - name: Check formatting, lint, types and unused code
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          npm run check

  test:
    runs-on: ubuntu-24.04
    container:
      image: node:26-bookworm
      # The labs create namespaces and load eBPF programs. Their daemons need an init process to reap them.
      options: --privileged --init --cgroupns=host
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install the network tools
        run: |
          apt-get update -qq
          apt-get install -qq --no-install-recommends ethtool iproute2 iptables iputils-ping nftables
      - name: Fail if the labs would be skipped
        run: |
          ip netns add probe
          ip -netns probe tuntap add mode tap
          ip netns delete probe
      - name: Test
        run: |
          # The checkout belongs to the runner's user, and git rejects a repository that another user owns.
          chown -R root: .
          # CI=true turns skips into failures, and this job does not install the engines and servers that .ci/run does.
          CI=false npm test
      - name: Keep the logs of failed labs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failed-labs
          path: .shoal/failed
          include-hidden-files: true
          if-no-files-found: ignore
