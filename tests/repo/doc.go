// Package repo checks the repository itself: the floors of its packages, their exported signatures, the manual, and the
// platforms that it compiles for. Its tests run in the root of the module.
package repo
