package sql92

import (
	"slices"
	"strings"
	"unsafe"

	"github.com/warmlog/warmlog/message"
)

// Filter is a compiled condition. It implements getmessage.Filter, and may be used concurrently.
type Filter struct {
	root  *node
	names map[string]int // the index of each property in a row
	bytes int
}

// row has the properties of a message that a filter uses. A missing one is empty.
type row [maxNames]string

// Bytes returns the approximate memory of the filter.
func (f *Filter) Bytes() int { return f.bytes }

// MatchEntry returns true, because a queue entry has no properties.
func (f *Filter) MatchEntry(int64) bool { return true }

// MatchRecord calls Match with the properties of a record.
func (f *Filter) MatchRecord(_ int64, v *message.View) bool { return f.Match(v.Properties()) }

// Match reports whether the condition is TRUE. It does not allocate, unless a number overflows a float64.
func (f *Filter) Match(properties message.Properties) bool {
	var r row
	for name, v := range properties.All() {
		if i, ok := f.names[string(name)]; ok {
			r[i] = unsafe.String(unsafe.SliceData(v), len(v)) // not used after the call
		}
	}
	return f.root.evaluate(&r).is(true)
}

type operator uint8

const (
	opConstant operator = iota
	opProperty
	opNegate
	opCast // to a boolean
	opAnd
	opOr
	opEqual
	opLess
	opGreater
	opBetween
	opIn
	opContains
	opStartsWith
	opEndsWith
)

// node is an operator with its operands.
type node struct {
	op      operator
	not     bool  // the negated form of the operator: NOT IN, <>, >=
	index   uint8 // of a property in the row
	x, y, z *node
	value   value    // a constant, or the string to search for
	list    []string // of IN, sorted
}

func (n *node) evaluate(r *row) value {
	switch n.op {
	case opConstant:
		return n.value
	case opProperty:
		if r[n.index] == "" {
			return value{}
		}
		return value{kind: text, text: r[n.index]}
	case opContains, opStartsWith, opEndsWith:
		if n.value.text == "" { // also in the negated form, and if the operand would fail
			return truth(false)
		}
	}
	x := n.x.evaluate(r)
	if x.kind == failed {
		return x
	}
	switch n.op {
	case opAnd, opOr:
		if x.is(n.op == opOr) {
			return x
		}
		return combine(x, n.y.evaluate(r), n.op == opOr)
	case opEqual:
		return equal(x, n.y.evaluate(r)).invert(n.not)
	case opContains:
		return n.search(x, strings.Contains(x.text, n.value.text))
	case opStartsWith:
		return n.search(x, strings.HasPrefix(x.text, n.value.text))
	case opEndsWith:
		return n.search(x, strings.HasSuffix(x.text, n.value.text))
	}
	if x.kind == null {
		return x
	}
	return n.apply(x, r).invert(n.not)
}

// apply evaluates the operators whose result is NULL if the first operand is. x is that operand, and not NULL.
func (n *node) apply(x value, r *row) value {
	switch n.op {
	case opNegate:
		return x.negate()
	case opLess:
		return ordered(x, n.y.evaluate(r), -1)
	case opGreater:
		return ordered(x, n.y.evaluate(r), 1)
	case opBetween:
		outside := ordered(x, n.y.evaluate(r), -1)
		if outside.kind != failed && !outside.is(true) {
			outside = combine(outside, ordered(x, n.z.evaluate(r), 1), true)
		}
		return outside.invert(true)
	case opIn:
		_, found := slices.BinarySearch(n.list, x.text)
		return truth(found)
	default: // opCast; every string is FALSE
		return truth(x.is(true))
	}
}

// search returns the result of a string search. For NULL it is FALSE, even in the negated form.
func (n *node) search(x value, found bool) value {
	return truth(x.kind == text && found != n.not)
}
