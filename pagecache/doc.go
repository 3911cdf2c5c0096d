// Package pagecache reports which pages of a file are in the kernel's page cache, and how much memory this process may
// use for it.
//
// [ReadMemory] returns the memory limit: RAM, or less in a container. [Threshold] derives from it the distance from the
// end of the log up to which RocketMQ assumes that records are resident.
//
// A [Prober] reads the actual residency of pages, without touching them. It also reads files so that the page cache
// stays as it was: drop-behind ([Prober.ReadDropBehind]) or past the page cache ([Prober.ReadDirect], O_DIRECT). So a
// consumer that reads old records does not displace the recent ones that all others read.
//
// A plain read by any process leaves a read-ahead mark on a page. Touching that page loads the next window, with the
// next mark, and so on through the whole file. So resident pages near data on disk are read under MADV_RANDOM.
//
// Residency needs Linux. On other systems it is unknown, and reads are plain reads. Linux also hides it from a process
// that neither owns nor may write the file: see [NewProber].
package pagecache
