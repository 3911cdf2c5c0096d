# The linter checks the lines that are new since the release 34fa308, tests included. ./check runs it.
version: "2"

linters:
  default: standard
  enable:
    - lll
  settings:
    lll:
      line-length: 120
      tab-width: 4

issues:
  new-from-rev: 34fa308
  max-issues-per-linter: 0
  max-same-issues: 0

run:
  allow-parallel-runners: true
