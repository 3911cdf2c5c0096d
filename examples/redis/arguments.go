package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// arguments are the words of a command. The methods consume them, and end the command if one is missing or invalid.
type arguments [][]byte

// badArity gets the name of the command when it is sent.
const badArity refusal = "ERR wrong number of arguments"

func (a *arguments) atLeast(n int) { require(len(*a) >= n, badArity) }

func (a *arguments) text() string {
	a.atLeast(1)
	word := (*a)[0]
	*a = (*a)[1:]
	return string(word)
}

// has consumes the next word if it is a keyword.
func (a *arguments) has(keyword string) bool {
	found := len(*a) > 0 && strings.EqualFold(string((*a)[0]), keyword)
	if found {
		*a = (*a)[1:]
	}
	return found
}

func (a *arguments) beginsWithLetter() bool { return len((*a)[0]) > 0 && (*a)[0][0] >= 'A' }

// end refuses further words.
func (a *arguments) end() {
	if len(*a) > 0 {
		check(fmt.Errorf("syntax error, or an unsupported option, at '%.64s'", a.text()))
	}
}

func (a *arguments) number(name string, lowest int64) int64 {
	n, err := strconv.ParseInt(a.text(), 10, 64)
	if err != nil || n < lowest {
		panic(refusal("ERR " + name + " is not an integer or out of range"))
	}
	return n
}

// amount returns a number, and 0 for a negative one.
func (a *arguments) amount(name string) int64 { return max(a.number(name, math.MinInt64), 0) }

func (a *arguments) consumer() string {
	name := a.text()
	require(len(name) <= 255, "ERR the name of the consumer has more than 255 bytes")
	return name
}

func (a *arguments) id() id { return parseID(a.text(), 0) }

// start returns the first ID of an interval, and stop the one after it.
func (a *arguments) start() id { return a.bound(true, 0, maxID) }
func (a *arguments) stop() id  { return a.bound(false, math.MaxUint64, id{}) }

func (a *arguments) bound(isStart bool, defaultSeq uint64, opposite id) id {
	switch {
	case a.has("-"):
		return id{}
	case a.has("+"):
		return maxID
	}
	text, isExcluded := strings.CutPrefix(a.text(), "(")
	bound := parseID(text, defaultSeq)
	require(!isExcluded || bound != opposite, "ERR invalid ID for the interval")
	if isExcluded == isStart {
		return bound.next()
	}
	return bound
}
