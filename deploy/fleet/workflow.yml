# A workflow for GitHub Actions. Copy it to .github/workflows in the repository that has conf.d, and
# copy the scripts `deploy` and `upload-commit` to that repository's root.
name: deploy
on:
  push:
    branches: [main]
  workflow_dispatch:
    inputs:
      repeat:
        description: Repeat a held change. Only choose this if the change hasn't harmed a machine.
        type: boolean
        default: false
      overwrite:
        description: Overwrite a rollback or a hotfix. First read the difference, as the failed job describes.
        type: boolean
        default: false

# One deploy runs at a time, and a newer job waits until the running job has ended. Only the newest
# job waits, so if a push cancels your manual run, start that run again.
concurrency:
  group: deploy-nginx
  cancel-in-progress: false

permissions:
  contents: read

jobs:
  deploy:
    # The runner has gossiperd and the two files below, and can reach the nodes.
    runs-on: self-hosted
    env:
      GOSSIPERD_URL: https://n1.gossiper.internal:8080,https://n2.gossiper.internal:8080,https://n3.gossiper.internal:8080
      GOSSIPERD_CA_FILE: /etc/gossiper/ca.crt
      GOSSIPERD_TOKEN_FILE: /etc/gossiper/pipeline.token
    steps:
      - uses: actions/checkout@v4
      # A push has no inputs, so it never repeats a held change, and never overwrites a person's files.
      - run: ./deploy ${{ inputs.repeat && '--repeat' || '' }} ${{ inputs.overwrite && '--overwrite' || '' }}
