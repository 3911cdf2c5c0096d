package main

import (
	"slices"
	"strconv"

	"github.com/tidwall/redcon"
)

// reply has the replies that are not yet sent.
type reply struct {
	out     []byte
	isRESP3 bool
}

func (r *reply) status(text string) { r.out = redcon.AppendString(r.out, text) }
func (r *reply) refuse(e refusal)   { r.out = redcon.AppendError(r.out, string(e)) }
func (r *reply) integer(n int64)    { r.out = redcon.AppendInt(r.out, n) }
func (r *reply) array(n int)        { r.out = redcon.AppendArray(r.out, n) }

func (r *reply) texts(all ...string) {
	for _, text := range all {
		r.out = redcon.AppendBulkString(r.out, text)
	}
}

func (r *reply) id(i id) {
	var buffer [41]byte
	text := strconv.AppendUint(append(strconv.AppendUint(buffer[:0], i.ms, 10), '-'), i.seq, 10)
	r.out = redcon.AppendBulk(r.out, text)
}

// null appends a missing string for the kind '$', or a missing array for '*'.
func (r *reply) null(kind byte) {
	if r.isRESP3 {
		r.out = append(r.out, "_\r\n"...)
	} else {
		r.out = append(r.out, kind, '-', '1', '\r', '\n')
	}
}

// entry appends an entry, whose fields are encoded already. An entry that is gone has none.
func (r *reply) entry(i id, fields []byte) {
	r.array(2)
	r.id(i)
	if r.out = append(r.out, fields...); fields == nil {
		r.null('*')
	}
}

// enclose makes the n values from a position on an array for the kind '*', or n pairs a map for '%'.
func (r *reply) enclose(at int, kind byte, n int64) {
	if kind == '%' && !r.isRESP3 {
		kind, n = '*', 2*n
	}
	r.out = slices.Insert(r.out, at, append(strconv.AppendInt([]byte{kind}, n, 10), '\r', '\n')...)
}
