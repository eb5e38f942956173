name: CI

on:
  push: {branches: [main]}
  pull_request:

permissions: {contents: read}

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ${{ matrix.tier }}
    strategy:
      fail-fast: false
      matrix:
        tier: [lint, types, docs, unit, packets, daemons, scenarios, failover, runners, kernel, kubernetes, cluster]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The tests need root on Debian 12, and create network namespaces, cgroups and overlay mounts.
    container:
      image: debian:12
      options: --privileged --init --cgroupns=host --shm-size=8g
      volumes: [/tmp, /var/tmp] # overlay mounts cannot be stored on the container's own overlay
    steps:
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends ca-certificates git python3-venv
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # Docker mounts /dev/shm with noexec. User-mode Linux would have to keep its memory on disk, which is slower.
      - run: mount -o remount,exec /dev/shm
      - run: .ci/run ${{ matrix.tier }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.tier }}
          path: .test-logs
          include-hidden-files: true
