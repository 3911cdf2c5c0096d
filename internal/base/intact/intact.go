// Package intact gives the read-ahead a check of package message, which users do not need and so is not exported.
package intact

// Record reports whether rec is exactly the record at a physical offset, is message off of its own queue, and passes
// message.Decode, View.Whole and View.Check. It parses the record once, and so takes half as long for a small one.
//
// Package message sets it when it is initialized.
var Record func(rec []byte, pos int64, topic string, queueID int32, off int64) bool
