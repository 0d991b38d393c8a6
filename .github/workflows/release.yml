# Publishes the packages of a tag, once they have passed the tests. See docs/checklists/release.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26 }
      - run: node scripts/release-notes.mjs "$GITHUB_REF_NAME"

  test:
    needs: check
    uses: ./.github/workflows/test.yml
    with:
      url: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

  # Only this job may write, and it runs no code from npm.
  publish:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26 }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: packages, path: dist/packages }
      - run: node scripts/release-notes.mjs "$GITHUB_REF_NAME" >dist/notes.md
      - run: gh release create "$GITHUB_REF_NAME" dist/packages/* --verify-tag --notes-file dist/notes.md
        env:
          GH_TOKEN: ${{ github.token }}
