// Package keyindex has the type of warmlog.Options.Index. The key index itself is internal.
//
// Deprecated: Set warmlog.Options.IndexEntries, and search with Store.FindByKey.
package keyindex

// Layout is the capacity of an index file.
//
// Deprecated: Set warmlog.Options.IndexEntries.
type Layout = struct{ Slots, Entries int32 }
