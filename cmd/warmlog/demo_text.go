package main

import "io"

func (d *demoJSON) print(w io.Writer) {
	printf(w, "master and slave: a log of %s, with %d messages of %s in %d queues\n",
		size(d.LogBytes), d.Messages, size(int64(d.Body)), d.Queues)
	for _, r := range d.Append {
		printf(w, "    append %2d in a call %9.0f messages/s\n", r.Batch, float64(r.Messages)/r.Seconds)
	}
	switch backlog := d.tailStart(); {
	case d.Note != "":
		printf(w, "\n%s\nRocketMQ's rule decides instead: diff against threshold\n", d.Note)
	case backlog == 0:
		printf(w, "\nthere is no backlog, because the log is smaller than --memory\n")
	default:
		printf(w, "\na backlog of %s is on disk, and a tail of %s in the page cache\n",
			size(backlog), size(d.LogBytes-backlog))
	}
	for _, r := range d.Read {
		r.print(w)
	}
	if len(d.Cache) > 0 {
		printf(w, "\npage cache afterwards\n")
	}
	for _, c := range d.Cache {
		c.print(w)
	}
}

func (r *demoReadJSON) print(w io.Writer) {
	where := "here"
	if r.SuggestSlave {
		where = "from the slave"
	}
	printf(w, "\nconsumer %s\n", r.Consumer)
	printf(w, "    diff %s, threshold %s: should read %s\n", size(r.Diff), size(r.Threshold), where)
	printf(w, "    %s\n", r.Why)
	for i, s := range r.Stages {
		verb := "returns to"
		if i == 0 {
			verb = "starts at"
		} else if s.Node == demoNodeNames[demoSlave] {
			verb = "moves to"
		}
		printf(w, "    %-21s  diff %9s %9.0f messages/s %6.0f MB/s %7d messages",
			verb+" the "+s.Node, size(s.Diff),
			float64(s.Messages)/s.Seconds, float64(s.Bytes)/1e6/s.Seconds, s.Messages)
		if s.FromDisk > 0 {
			printf(w, ", %d from disk", s.FromDisk)
		}
		printf(w, "\n")
	}
}

func (c *demoCacheJSON) print(w io.Writer) {
	verdict := "the tail stayed resident"
	if c.Tail.Resident < c.Tail.Pages {
		verdict = "the tail is not fully resident"
	}
	printf(w, "    %-7s %s: %d of %d pages; backlog: %d of %d\n",
		c.Node, verdict, c.Tail.Resident, c.Tail.Pages, c.Backlog.Resident, c.Backlog.Pages)
}
