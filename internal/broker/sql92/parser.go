package sql92

import (
	"errors"
	"math"
	"slices"
	"strings"
	"unsafe"
)

// These limits bound the stack of the parser and of a match.
const (
	maxNames = 128
	maxDepth = 256
)

// ErrOperator is the error for a property that is followed by an unknown operator, such as LIKE.
var ErrOperator = errors.New("unknown operator")

type parser struct {
	scanner
	Filter
	depth     int
	afterName int // offset of the token after the last property that is a condition by itself
}

// Parse compiles a condition. An error has the byte offset at which it was detected. Time and memory are proportional to
// the length of the text, which the caller should limit.
func Parse(text string) (*Filter, error) {
	p := parser{scanner: scanner{source: text}, Filter: Filter{names: map[string]int{}, bytes: len(text)}}
	p.next()
	p.root = p.condition(p.or())
	if p.token != tokenEnd && p.start == p.afterName {
		p.fail("%w %.20q", ErrOperator, p.text())
	}
	if p.err != nil {
		return nil, p.err
	}
	return new(p.Filter), nil
}

func (p *parser) add(n node) *node {
	p.bytes += int(unsafe.Sizeof(n)) + cap(n.list)*int(unsafe.Sizeof(""))
	return &n
}

// isCondition reports whether a node has the type boolean.
func (n *node) isCondition() bool {
	if n.op == opConstant {
		return n.value.kind == boolean || n.value.kind == null
	}
	return n.op != opProperty && n.op != opNegate
}

func (n *node) isNull() bool { return n.op == opConstant && n.value.kind == null }

// condition returns a node as an operand of AND, OR or NOT.
func (p *parser) condition(n *node) *node {
	if n.op == opProperty {
		p.afterName = p.start
		return p.add(node{op: opCast, x: n})
	}
	if !n.isCondition() {
		p.fail("expected a condition, found a value")
	}
	return n
}

// number returns a node as an operand of < or BETWEEN.
func (p *parser) number(n *node) *node {
	if n.isCondition() || n.op == opConstant && n.value.kind == text {
		p.fail("only numbers and properties can be compared by order")
	}
	return n
}

func (p *parser) or() *node  { return p.chain("OR", opOr, p.and) }
func (p *parser) and() *node { return p.chain("AND", opAnd, p.equality) }

func (p *parser) chain(token string, op operator, operand func() *node) *node {
	x := operand()
	for p.token == token {
		x = p.condition(x)
		p.next()
		x = p.add(node{op: op, x: x, y: p.condition(operand())})
	}
	return x
}

func (p *parser) equality() *node {
	x := p.comparison()
	for {
		n := node{op: opEqual, x: x, not: p.token == "<>"}
		switch {
		case p.accept("="), p.accept("<>"):
			n.y = p.comparison()
			if x.isNull() || n.y.isNull() {
				p.fail("NULL cannot be compared: use IS NULL")
			}
			if x.op == opConstant && n.y.op == opConstant && x.isCondition() && !n.y.isCondition() {
				p.fail("a boolean cannot be compared with a constant of another type")
			}
		case p.accept("IS"):
			n.not, n.y = p.accept("NOT"), p.add(node{op: opConstant})
			p.expect("NULL")
		default:
			return x
		}
		x = p.add(n)
	}
}

func (p *parser) comparison() *node {
	x := p.unary()
	for {
		n := node{x: x, not: p.accept("NOT")}
		switch token := p.token; {
		case !n.not && (p.accept("<") || p.accept(">=")):
			n = node{op: opLess, x: p.number(x), y: p.number(p.unary()), not: token == ">="}
		case !n.not && (p.accept(">") || p.accept("<=")):
			n = node{op: opGreater, x: p.number(x), y: p.number(p.unary()), not: token == "<="}
		case p.accept("CONTAINS"):
			n.op, n.value.text = opContains, p.string()
		case p.accept("STARTSWITH"):
			n.op, n.value.text = opStartsWith, p.string()
		case p.accept("ENDSWITH"):
			n.op, n.value.text = opEndsWith, p.string()
		case p.accept("BETWEEN"):
			p.between(&n)
		case p.accept("IN"):
			p.in(&n)
		case n.not:
			p.fail("expected BETWEEN, IN, CONTAINS, STARTSWITH or ENDSWITH, found %s", token)
		default:
			return x
		}
		x = p.add(n)
	}
}

func (p *parser) between(n *node) {
	n.op, n.x, n.y = opBetween, p.number(n.x), p.number(p.unary())
	p.expect("AND")
	n.z = p.number(p.unary())
	if !n.not && n.y.op == opConstant && n.z.op == opConstant && ordered(n.z.value, n.y.value, -1).is(true) {
		p.fail("the lower bound of BETWEEN is above the upper one")
	}
}

func (p *parser) in(n *node) {
	if n.op = opIn; n.x.op != opProperty {
		p.fail("expected a property before IN")
	}
	p.expect("(")
	for more := true; more; more = p.accept(",") {
		n.list = append(n.list, p.string())
	}
	p.expect(")")
	slices.Sort(n.list)
}

func (p *parser) unary() *node {
	if p.depth++; p.depth > maxDepth {
		p.fail("more than %d levels of nesting", maxDepth)
	}
	defer func() { p.depth-- }()
	switch name := p.text(); {
	case p.accept("+"):
		return p.unary()
	case p.accept("-"):
		return p.add(node{op: opNegate, x: p.unary()})
	case p.accept("NOT"):
		return p.add(node{op: opCast, not: true, x: p.condition(p.unary())})
	case p.accept("("):
		n := p.or()
		p.expect(")")
		return n
	case p.accept(tokenName):
		if _, known := p.names[name]; !known {
			p.names[name] = len(p.names)
		}
		if len(p.names) > maxNames {
			p.fail("more than %d different properties", maxNames)
		}
		return p.add(node{op: opProperty, index: uint8(p.names[name])})
	}
	return p.add(node{op: opConstant, value: p.constant()})
}

func (p *parser) constant() (v value) {
	switch p.token {
	case tokenString:
		return value{kind: text, text: p.string()}
	case tokenInteger:
		n, ok := parseInteger(strings.TrimRight(p.text(), "lL"))
		if !ok {
			p.fail("the integer has more than 64 bits")
		}
		if v = (value{kind: long, bits: n}); n <= math.MaxInt32 {
			v.kind = integer
		}
	case tokenFloat:
		f, _ := parseFloat(p.text()) // the scanner has checked the syntax
		if f == 0 || math.IsInf(f, 0) {
			p.fail("a floating-point constant must be neither zero nor infinite")
		}
		v = floatValue(f)
	case "TRUE", "FALSE":
		v = truth(p.token == "TRUE")
	case "NULL":
	default:
		p.fail("expected a property or a constant, found %s", p.token)
	}
	p.next()
	return v
}

func (p *parser) string() string {
	quoted := p.text()
	if p.expect(tokenString); p.err != nil {
		return ""
	}
	return strings.ReplaceAll(quoted[1:len(quoted)-1], "''", "'")
}
