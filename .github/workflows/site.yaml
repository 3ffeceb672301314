# Builds the manual as a site for each pull request that changes it, and publishes the main branch's site on GitHub Pages. In the
# repository's settings, the source of Pages must be "GitHub Actions".
name: site
on:
  push:
    branches: [main]
  pull_request:
    paths: ["*.md", "docs/**", "scripts/site/**", .github/workflows/site.yaml]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: site-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      - run: PATH="$RUNNER_TEMP/bin:$PATH" make site
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/site
  publish:
    if: github.ref == 'refs/heads/main'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write # proves to Pages which workflow publishes
    environment:
      name: github-pages
      url: ${{ steps.publish.outputs.page_url }}
    steps:
      - id: publish
        uses: actions/deploy-pages@v4
