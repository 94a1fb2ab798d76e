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
            command: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
          - name: hours of membership
            command: KLEEBLATT_LONG=1 go test -timeout 30m ./gossip/swim
          - name: fleet
            command: make router bin/venv/installed && bin/venv/bin/python chaos/faults/fleet/run.py --seed $(date +%s)
          - name: Crossbar import
            command: make router && .ci/crossbar --seed $(date +%s)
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

  debian:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: Buildbot and ocs
            command: make processes SUITES=applications
          - name: partitions
            command: bin/kleeblatt-chaos partition --faults 50 --seed $(date +%s)
          - name: random runs against the last release
            command: make clients-against SEED=$(date +%s)
          - name: board on PostgreSQL
            command: .ci/board postgres
          - name: backend guides
            command: apt-get install -qy php-cli php-curl ruby-rack ruby-webrick ruby-jwt && .ci/backend-guides
          - name: platforms
            command: |
              apt-get install -qy firefox-esr webkit2gtk-driver xvfb xauth qemu-user
              .ci/with-clients .ci/platforms
    # The tests use Debian's packages, and create network namespaces.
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
      - if: matrix.name == 'platforms'
        uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: .ci/install && make build
      - run: ${{ matrix.command }}
