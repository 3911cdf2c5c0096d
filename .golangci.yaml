# The linter checks the lines that are new since the release 34fa308, tests included. ./check --lint runs it.
# vet and staticcheck, which also finds unused code, are not enabled here: ./check runs them on all lines.
#
# A changed line counts as new. A line that was moved to another file does not, if git blame -C follows it: add the new
# file to git. Check every error, or assign it to _ where it is of no use. Silence a wrong finding of these linters with
# "//nolint:NAME // reason", and one of staticcheck with "//lint:ignore CODE reason".
version: "2"

linters:
  default: none
  enable:
    - errcheck
    - gocyclo
    - ineffassign
    - lll
  settings:
    gocyclo:
      # This limit holds for the functions whose first line is newer than the following commit, which ./check reads.
      # gocyclo-from-rev: 40e7ae08
      min-complexity: 20
    lll:
      line-length: 120
      tab-width: 4
    errcheck:
      # These print reports and pages. If that fails, there is no place to report it.
      exclude-functions: [fmt.Fprint, fmt.Fprintf, fmt.Fprintln]
  exclusions:
    # The preset std-error-handling is too wide for a storage engine: it allows every unchecked Close and Flush.
    rules:
      # A deferred Close releases what was only read, or cleans up after another error. Code that writes checks Close.
      - linters: [errcheck]
        source: '^\s*defer \S+\.Close\(\)'
      # Tests close connections and remove temporary files without an interest in the result.
      - linters: [errcheck]
        path: _test\.go$
        text: '(\.Close|os\.Remove|os\.RemoveAll)` is not checked'

issues:
  new-from-rev: 34fa308
  max-issues-per-linter: 0
  max-same-issues: 0
  # A long line must not hide another finding in it.
  uniq-by-line: false

# ./check reads the findings: one in each line, with paths from the root of the repository.
output:
  show-stats: false
  sort-order: [file]
  formats:
    text:
      print-issued-lines: false

run:
  allow-parallel-runners: true
