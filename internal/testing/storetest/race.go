//go:build race

package storetest

// RaceDetector reports whether this program was built with the race detector.
const RaceDetector = true
