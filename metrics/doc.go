// Package metrics shows the work of a store: as metrics for Prometheus, and on a status page.
//
//	http.Handle("/", metrics.Handler(store, workers, metrics.Replication(node)))
//	http.Handle("/", metrics.Handler(n.Store(), n)) // with package node
//
// A program with a registry of its own registers a [Collector]. The metrics are named warmlog_*, and their help texts
// describe them. Counters begin at 0 when the collector or handler is created; use PromQL's rate for a window.
//
// # Cost
//
// The package starts no goroutine. Each collector or handler adds three atomic additions to a pull until the store is
// closed, so create it once. Appends are not changed: messages are counted in batches when they reach their queues.
//
// A scrape visits each queue and each lag in memory. It reports the 1,000 largest lags by group and topic, and the sum
// of the rest with the label value "(others)". An update of the page also reads a record for each row and each slave
// that lags, and asks the kernel about 512 parts of the log, whatever its size. It leaves no pages of the log in the
// page cache. For the table of topics it visits each queue, and reads up to 40 KiB of queue entries for each row. At a
// slave it also reads the state of work queues from the log. The time to catch up is estimated from the updates, so it
// is unknown in the first ones.
//
// If the store has tables, a scrape and an update visit each queue once more. Values are read only on request, with
// [ExposeTables], and stay in the page cache like those of any other read of a table.
package metrics
