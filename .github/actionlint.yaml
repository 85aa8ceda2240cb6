self-hosted-runner:
  labels: [prove]
