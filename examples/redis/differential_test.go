package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var seeds = flag.Uint64("seeds", 12, "number of random sequences that are compared with Redis")

func TestRandomCommandsGetTheAnswersOfRedis(t *testing.T) {
	t.Parallel()
	redis, ours := newRedis(t, "--hz", "500").start().address, alone(t)
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := sequence{t: t, Rand: rand.New(rand.NewPCG(seed, 0)), ids: map[string][]word{}, pairs: map[word]bool{}}
			s.servers = [2]*connection{dial(t, redis), dial(t, ours)}
			for _, key := range []string{"", "a/../b\x00\xff\r\n", strings.Repeat("long", 100)} {
				s.keys = append(s.keys, fmt.Sprint(key, seed))
			}
			for _, c := range s.servers {
				c.do(fmt.Sprint("HELLO ", 2+seed%2))
			}
			for range 1000 {
				s.step()
			}
		})
	}
}

// word is an argument for Redis and for this server. The two differ for IDs.
type word [2]string

func same(texts ...string) (words []word) {
	for _, text := range texts {
		words = append(words, word{text, text})
	}
	return words
}

// sequence sends the same random commands to both servers.
type sequence struct {
	*rand.Rand
	t       *testing.T
	servers [2]*connection
	keys    []string
	ids     map[string][]word // by key, since its last deletion
	pairs   map[word]bool     // all IDs
	history []string
}

func (s *sequence) oneOf(texts ...string) []word { return same(texts[s.IntN(len(texts))]) }

func (s *sequence) sometimes(percent int, words ...[]word) []word {
	if s.IntN(100) < percent {
		return slices.Concat(words...)
	}
	return nil
}

func (s *sequence) count() []word { return s.oneOf("1", "1", "2", "2", "3", "5", "40", "0", "-1") }

// id returns an ID that a key has had, mostly a recent one, or one of the alternatives.
func (s *sequence) id(key string, alternatives ...string) []word {
	ids := s.ids[key]
	if len(ids) == 0 || s.IntN(3) == 0 {
		return s.oneOf(alternatives...)
	}
	return []word{ids[len(ids)-1-s.IntN(min(len(ids), 4<<s.IntN(5)))]}
}

func (s *sequence) bound(key, usual string) []word {
	w := s.id(key, usual, usual, usual, usual, usual, "-", "+", "0", "0-0", "99999999999999")[0]
	if s.IntN(8) == 0 {
		w = word{"(" + w[0], "(" + w[1]}
	}
	return []word{w}
}

func (s *sequence) limit(key string) []word {
	if s.IntN(2) == 0 {
		return slices.Concat(same("MINID"), s.sometimes(30, same("=")), s.id(key, "0", "99999999999999"))
	}
	return slices.Concat(same("maxlen"), s.sometimes(30, same("=")), s.oneOf("0", "3", "10", "30", "-1"))
}

// streams returns the end of XREAD or XREADGROUP.
func (s *sequence) streams(alternatives ...string) []word {
	var keys, ids []word
	for _, i := range s.Perm(len(s.keys))[:1+s.IntN(4)/3] {
		keys = append(keys, same(s.keys[i])...)
		if s.IntN(2) == 0 {
			ids = append(ids, same(alternatives[0])...)
		} else {
			ids = append(ids, s.id(s.keys[i], alternatives...)...)
		}
	}
	options := slices.Concat(s.sometimes(70, same("COUNT"), s.count()), s.sometimes(5, same("BLOCK", "1")))
	return slices.Concat(options, same("STREAMS"), keys, ids)
}

// command returns a random command for a key, in parts.
func (s *sequence) command(key string) [][]word {
	group, consumer := s.oneOf("g", "g", "G 1", "\x00/"+strings.Repeat("g", 300)), s.oneOf("ann", "bob", "", "\xff\x00")
	idle := s.oneOf("0", "0", "-5", "3600000")
	switch n := s.IntN(120); {
	case n < 30:
		fields := same("n", strconv.Itoa(len(s.history)))
		return [][]word{same("XADD", key), s.sometimes(8, s.limit(key)), same("*"), fields,
			s.sometimes(30, same("\x00\r\n", "", "n", "\xff\x01\x02"))}
	case n < 33:
		return [][]word{same("xlen", key)}
	case n < 42:
		return [][]word{same("XRANGE", key), s.bound(key, "-"), s.bound(key, "+"),
			s.sometimes(50, same("COUNT"), s.count())}
	case n < 48:
		return [][]word{same("XREAD"), s.streams("0", "$", "0-0", "99999999999999")}
	case n < 50:
		return [][]word{same("XTRIM", key), s.limit(key)}
	case n < 51:
		return [][]word{same("DEL", key), s.sometimes(20, s.oneOf(s.keys...))}
	case n < 57:
		return [][]word{same("XGROUP", "CREATE", key), group, s.id(key, "0", "$"), s.sometimes(50, same("MKSTREAM"))}
	case n < 58:
		return [][]word{same("XGROUP", "DESTROY", key), group}
	case n < 74:
		return [][]word{same("XREADGROUP", "GROUP"), group, consumer, s.sometimes(10, same("NOACK")),
			s.streams(">", "0", "0-0")}
	case n < 82:
		return [][]word{same("XACK", key), group, s.id(key, "0", "5-1"), s.sometimes(50, s.id(key, "5-0"))}
	case n < 86:
		return [][]word{same("XPENDING", key), group}
	case n < 93:
		return [][]word{same("XPENDING", key), group, s.sometimes(20, same("IDLE"), idle),
			s.bound(key, "-"), s.bound(key, "+"), s.count(), s.sometimes(40, consumer)}
	case n < 102:
		return [][]word{same("XCLAIM", key), group, consumer, idle, s.id(key, "0", "5-1"),
			s.sometimes(70, s.id(key, "5-0"), s.id(key, "7")), s.sometimes(30, same("JUSTID"))}
	case n < 104:
		return [][]word{same("XGROUP", "DELCONSUMER", key), group, consumer}
	case n < 107:
		return [][]word{same("XINFO", "STREAM", key)}
	case n < 110:
		return [][]word{same("XINFO", "GROUPS", key)}
	case n < 113:
		return [][]word{same("XINFO", "CONSUMERS", key), group}
	}
	return [][]word{same("XAUTOCLAIM", key), group, consumer, idle, s.bound(key, "0"),
		s.sometimes(70, same("COUNT"), s.count()), s.sometimes(30, same("JUSTID"))}
}

func (s *sequence) step() {
	key := s.keys[s.IntN(len(s.keys))]
	words := slices.Concat(s.command(key)...)
	name, isCut := words[0][0], s.IntN(50) == 0
	if isCut {
		words = words[:len(words)-1]
	}
	var replies [2]value
	for side, c := range s.servers {
		var texts []string
		for _, w := range words {
			texts = append(texts, w[side])
		}
		var err error
		replies[side], err = c.call(texts...)
		ok(s.t, err)
		s.history = append(s.history, fmt.Sprintf("%.20q: %.600q", texts, replies[side]))
		if name == "XPENDING" && len(words) > 3 {
			for _, row := range replies[side].items {
				row.items[2].text = "idle"
			}
		}
	}
	if name == "XINFO" && replies[0].kind != '-' && replies[1].kind != '-' {
		excuse(replies[0], replies[1], s.length(key) < len(s.ids[key]))
	}
	switch {
	case name == "XADD" && replies[0].kind == '$':
		added := word{replies[0].text, replies[1].text}
		s.ids[key], s.pairs[added] = append(s.ids[key], added), true
	case name == "DEL":
		for _, w := range words[1:] {
			delete(s.ids, w[0])
		}
	}
	if !s.equal(replies[0], replies[1]) {
		s.t.Fatalf("the replies of Redis and this server, in turn:\n%s",
			strings.Join(s.history[max(len(s.history)-20, 0):], "\n"))
	}
}

// excuse makes the fields of XINFO equal that README.md lists as different.
func excuse(redis, ours value, isTrimmed bool) {
	for i := range min(len(redis.items), len(ours.items)) {
		if field := redis.items[i]; field.kind != '$' {
			excuse(field, ours.items[i], isTrimmed)
		} else if i%2 == 0 && i+1 < min(len(redis.items), len(ours.items)) {
			isCounter, isUnknown := field.text == "lag" || field.text == "entries-read", redis.items[i+1].kind != ':'
			isRough := isCounter && ours.items[i+1].kind == ':' && (isTrimmed || isUnknown)
			if isRough || field.text == "idle" || strings.HasPrefix(field.text, "radix-") {
				redis.items[i+1] = ours.items[i+1]
			}
		}
	}
}

func (s *sequence) length(key string) int {
	reply, err := s.servers[0].call("XLEN", key)
	ok(s.t, err)
	n, err := strconv.Atoi(reply.text)
	ok(s.t, err)
	return n
}

// equal compares two replies. Of errors only the codes count, except for a wrong number of arguments.
func (s *sequence) equal(redis, ours value) bool {
	switch {
	case redis.kind != ours.kind:
		return false
	case redis.kind == '-' && !strings.Contains(redis.text, "wrong number of arguments for '"):
		return redis.code() == ours.code()
	case redis.text != ours.text && !s.pairs[word{redis.text, ours.text}]:
		return false
	}
	return slices.EqualFunc(redis.items, ours.items, s.equal)
}
