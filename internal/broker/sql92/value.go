package sql92

import (
	"cmp"
	"math"
	"strings"
)

// kind is the type of a value. Of two kinds from text on, the lower one is converted to the higher one.
type kind uint8

const (
	null   kind = iota
	failed      // a conversion has failed, which ends the evaluation
	text
	boolean
	integer // 32 bits
	long
	float
)

// value is the result of an expression. The zero value is NULL.
type value struct {
	kind kind
	bits int64 // of a number; 1 for TRUE
	text string
}

func truth(b bool) value {
	if b {
		return value{kind: boolean, bits: 1}
	}
	return value{kind: boolean}
}

func floatValue(f float64) value { return value{kind: float, bits: int64(math.Float64bits(f))} }

func (v value) is(b bool) bool { return v.kind == boolean && (v.bits == 1) == b }

// invert returns NOT v if not is set.
func (v value) invert(not bool) value {
	if not && v.kind == boolean {
		v.bits ^= 1
	}
	return v
}

// negate returns -v, or NULL if v is not a number. RocketMQ does not convert properties here.
func (v value) negate() value {
	switch v.kind {
	case integer, long:
		return value{kind: v.kind, bits: -v.bits}
	case float:
		return floatValue(-math.Float64frombits(uint64(v.bits)))
	}
	return value{}
}

// combine returns x OR y if or is set, else x AND y. x alone does not decide the result.
func combine(x, y value, or bool) value {
	if y.is(!or) {
		return x
	}
	return y
}

// equal returns x = y. As in RocketMQ, two NULLs are equal, and the result is NULL only if x alone is.
func equal(x, y value) value {
	switch {
	case y.kind == failed:
		return y
	case y.kind == null:
		return truth(x.kind == null)
	case x.kind == null:
		return x
	case x.kind == text && y.kind == text:
		return truth(x.text == y.text)
	case x.kind == text && y.kind == boolean:
		return truth(y.is(strings.EqualFold(x.text, "true")))
	case x.kind == boolean && y.kind == text: // RocketMQ throws an exception
		return value{kind: failed}
	case x.kind == boolean || y.kind == boolean:
		return truth(x == y)
	}
	return ordered(x, y, 0)
}

// ordered returns whether the number x is below (-1), equal to (0) or above (1) the number y. x is not NULL.
func ordered(x, y value, order int) value {
	if y.kind == null || y.kind == failed {
		return y
	}
	common := max(x.kind, y.kind)
	if common == text {
		common = float
	}
	a, okX := x.sortKey(common)
	b, okY := y.sortKey(common)
	if !okX || !okY {
		return value{kind: failed}
	}
	return truth(cmp.Compare(a, b) == order)
}

// sortKey converts a value to a kind of number, and returns an integer with the same order. As in Java's Double.compare,
// -0.0 is below 0.0, and NaN is above all other numbers.
func (v value) sortKey(to kind) (key int64, ok bool) {
	key, ok = v.bits, true
	switch {
	case v.kind == text && to == float:
		var f float64
		f, ok = parseFloat(v.text)
		key = floatValue(f).bits
	case v.kind == text:
		key, ok = parseInteger(v.text)
		ok = ok && (to == long || key == int64(int32(key)))
	case v.kind != float && to == float:
		key = floatValue(float64(key)).bits
	}
	if to == float && key < 0 {
		key ^= math.MaxInt64
	}
	return key, ok
}
