// Package crc computes the CRC-32 (IEEE) of records. Its results are those of hash/crc32.
//
// hash/crc32 multiplies 128 bits at a time, unless the processor has AVX-512. Many without it, such as AMD's Zen 3, can
// multiply 256 bits. That halves the largest cost of a pull from disk (BenchmarkIEEE).
package crc

import "hash/crc32"

// minFold is the least number of bytes that fold accepts.
const minFold = 32

// IEEE returns the checksum of b.
func IEEE(b []byte) uint32 {
	if canFold && len(b) >= minFold {
		return fold(b)
	}
	return crc32.ChecksumIEEE(b)
}
