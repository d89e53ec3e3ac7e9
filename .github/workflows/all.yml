# Runs every test file with all seeds each night, including those that `.ci/run` defers.
name: all tests

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: all-tests

jobs:
  all:
    runs-on: ubuntu-24.04
    container:
      # `npm run test:tools` needs Debian 12.
      image: node:26-bookworm
      # The labs create namespaces and load eBPF programs. Their daemons need an init process to reap them.
      # The engines' storage drivers cannot run on the container's own overlay file system, so /tmp is a volume.
      options: --privileged --init --cgroupns=host --volume /tmp
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The upgrade tests build older releases from the history.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - name: Install the test tools
        run: |
          # The checkout belongs to the runner's user, and git rejects a repository that another user owns.
          chown -R root: .
          npm run test:tools
      # The budget ends the run before the job's timeout, so that it still reports. A deferred file fails the job.
      - name: Test
        run: npm test -- --all --minutes 150
      - name: Keep the results, and the logs of failed labs
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results
          path: |
            .shoal/test-results.jsonl
            .shoal/failed
            .tap/costs.tsv
          include-hidden-files: true
          if-no-files-found: ignore
