package crc

import "golang.org/x/sys/cpu"

// Package cpu reports VPCLMULQDQ only together with AVX-512.
var canFold = cpu.X86.HasAVX2 && cpu.X86.HasPCLMULQDQ && !cpu.X86.HasAVX512VPCLMULQDQ && hasVPCLMULQDQ()

// hasVPCLMULQDQ needs a processor with AVX2.
func hasVPCLMULQDQ() bool

// fold returns the checksum of at least minFold bytes.
//
//go:noescape
func fold(b []byte) uint32
