// Package javahash computes String.hashCode of the string that Java decodes from UTF-8. RocketMQ's files have it for
// tags and keys.
package javahash

import (
	"encoding/binary"
	"unicode/utf8"
)

// Add returns the hash of a text that consists of one with the hash h, and of b. The hash of an empty text is 0. The
// two parts must not share a character.
func Add(h int32, b []byte) int32 {
	for i := 0; i < len(b); {
		if len(b)-i >= 8 {
			if word := binary.LittleEndian.Uint64(b[i:]); word&highBits == 0 {
				h = h*pow31x8 + hashOfEight(word)
				i += 8
				continue
			}
		}
		if c := b[i]; c < utf8.RuneSelf {
			h = 31*h + int32(c)
			i++
			continue
		}
		r, n := Rune(b[i:])
		i += n
		if r >= 0x10000 {
			r -= 0x10000
			h = 31*h + (0xD800 + r>>10)
			h = 31*h + (0xDC00 + r&0x3FF)
			continue
		}
		h = 31*h + r
	}
	return h
}

const (
	highBits = 0x8080808080808080                      // of each byte in a word
	pow31x8  = 31*31*31*31*31*31*31*31%(1<<32) - 1<<32 // 31⁸ in 32 bits
)

// hashOfEight returns the Java hash of eight ASCII characters, the first in the lowest byte. It combines them in pairs,
// and those in pairs again. Each sum fits into its part of the word.
func hashOfEight(word uint64) int32 {
	const evenBytes, evenPairs = 0x00FF00FF00FF00FF, 0x0000FFFF0000FFFF
	pairs := word&evenBytes*31 + word>>8&evenBytes
	fours := pairs&evenPairs*(31*31) + pairs>>16&evenPairs
	return int32(fours)*(31*31*31*31) + int32(fours>>32)
}

// Rune decodes one character as java.lang.String does. For malformed bytes it returns U+FFFD and how many of them
// Java replaces at once: the longest prefix of a valid character, or the three bytes of an encoded surrogate. Go
// replaces each byte.
func Rune(b []byte) (rune, int) {
	if r, n := utf8.DecodeRune(b); r != utf8.RuneError || n > 1 {
		return r, n
	}
	const bad = utf8.RuneError
	cont := func(i int) bool { return i < len(b) && b[i]&0xC0 == 0x80 }
	switch c := b[0]; {
	case c >= 0xE0 && c <= 0xEF:
		if !cont(1) || c == 0xE0 && b[1] < 0xA0 {
			return bad, 1
		}
		if !cont(2) {
			return bad, 2
		}
		return bad, 3 // well-formed but for its value: a surrogate
	case c >= 0xF0 && c <= 0xF4:
		if !cont(1) || c == 0xF0 && b[1] < 0x90 || c == 0xF4 && b[1] > 0x8F {
			return bad, 1
		}
		if !cont(2) {
			return bad, 2
		}
		return bad, 3
	}
	return bad, 1
}
