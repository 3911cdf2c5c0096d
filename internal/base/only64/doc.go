// Package only64 stops the build on platforms where int has 32 bits.
//
// Offsets of a log are int64, but slices of a mapping are indexed with int, and segments of 1 GiB do not fit
// into a 32-bit address space. A compile error is better than an overflow at 2 GiB. Packages that convert
// offsets to int import this package for its side effect. It must not import any other package.
package only64
