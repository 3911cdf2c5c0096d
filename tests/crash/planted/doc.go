// Package planted proves that the tests of crashes find deliberate bugs. It is a package of its own, so that
// ./check --short, which omits the crashes, still checks that the bugs fit the source.
package planted
