name: Nightly

# Looks for new failures. The workflow CI runs only fixed seeds, so that its result is repeatable.
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: small runs
            command: make swarm SWARMTIME=60m
          - name: large runs
            command: |
              status=0
              for preset in "" --calm --durable --histories --disks --single-faults; do
                make sim SIMFLAGS="$preset --workers 0 --for 3m --seed $(date +%s)000000" || status=1
              done
              exit $status
          - name: mutants
            command: make sim SIMFLAGS="--mutants --workers 0"
          - name: random clients
            command: make clients-random RUNS=1800 SEED=$(date +%s)
          - name: fuzzing
            command: make fuzz FUZZTIME=1m
          - name: govulncheck
            command: make vuln-check
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: ${{ matrix.command }}
      - name: Save the inputs that the fuzzer has found
        if: failure() && matrix.name == 'fuzzing'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"
      - name: Save the transcripts of the failed runs
        if: failure() && matrix.name == 'random clients'
        uses: actions/upload-artifact@v4
        with:
          name: client-transcripts
          path: /tmp/kleeblatt-clients*

  applications:
    name: Buildbot and ocs
    runs-on: ubuntu-latest
    timeout-minutes: 45
    # The tests create network namespaces.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Let root use the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: apt-get update -q && apt-get install -qy --no-install-recommends iproute2 nftables nginx python3-venv
      - run: make processes SUITES=applications
