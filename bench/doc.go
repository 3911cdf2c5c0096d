// Package bench contains the benchmarks of the engine. Each one alternates with its floor, the minimal work
// without an engine, and reports the median ratio as "x-floor". Times differ between machines, ratios hardly do.
//
// With -bench . only the headline rows run, in a few minutes. The others run if -bench names them, or with
// WARMLOG_TESTS=long. README.md has the methods and the results. All files are in the temporary directory.
package bench
