name: Prove

on:
  schedule:
    - cron: "17 1 * * 6"
  workflow_dispatch:
    inputs:
      parts:
        description: gate, long, benchmarks, groups or parts; everything if empty

permissions:
  contents: read

concurrency: prove

jobs:
  prove:
    # The checks need root, an idle machine and more time than a hosted runner gives: see tools/prove/README.md.
    # Until that runner has been set up, the variable is missing, and the job would wait in the queue.
    if: vars.SYNOD_ETCD != ''
    runs-on: [self-hosted, prove]
    timeout-minutes: 1440
    env:
      PARTS: ${{ inputs.parts || 'gate long benchmarks' }}
      SYNOD_ETCD: ${{ vars.SYNOD_ETCD }}
      SYNOD_NATS: ${{ vars.SYNOD_NATS }}
      SYNOD_CHECKERS: ${{ vars.SYNOD_CHECKERS }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrades build earlier commits.
          fetch-depth: 0
      - run: |
          read -ra parts <<<"$PARTS"
          python3 -m tools.prove "${parts[@]}"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: evidence
          path: |
            README.md
            docs/evidence
            docs/figures.md
            target/prove/logs
