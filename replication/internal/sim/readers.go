package sim

// Each node has a reader that keeps its own position, and reads each record as soon as the high watermark passes it. It
// may continue at any other node. So with Acks, a record that it has read needs the guarantee of a confirmed one.

// read moves the reader of a node to the high watermark.
func (p *process) read() {
	w := p.w
	for p.position = min(p.position, p.visible); p.position < p.visible; p.position++ {
		if r := p.log[p.position]; !w.oracle.isRead[r.id] {
			w.oracle.isRead[r.id] = true
			if p.state.Policy.Acks > 0 && !r.continues && !w.oracle.split && p.position >= p.min {
				w.noteRead(p, p.position)
			}
		}
	}
}

// noteRead records the first read of the record at a physical offset, for which no producer has got a success.
func (w *world) noteRead(p *process, at int64) {
	w.logf(p.node, "shows the record at %d", at)
	w.reach(inheritedRead, true)
	c := confirmation{at: at, id: p.log[at].id, term: p.state.Term, acks: p.state.Policy.Acks, isOnlyRead: true}
	c.losers = w.oracle.losers[c.id]
	for _, n := range w.nodes {
		if n.offers(&c) {
			c.holders |= 1 << n.index
		}
	}
	if w.oracle.latest.After(c.term) && !w.oracle.begun.has(at, c.id) {
		w.fail(Shown, "%s shows the record at %d after %s has taken over", p.name, at, w.oracle.latest.Owner)
	}
	w.oracle.confirmed = append(w.oracle.confirmed, c)
}

// checkLossless fails if a node begins an epoch with that mark, although a reader can get a record that it lacks.
func (w *world) checkLossless(p *process) {
	if o := &w.oracle; !p.state.Epochs.Last().Lossless || o.mayNeedForce() || o.latest.After(p.state.Term) {
		return
	}
	for _, n := range w.nodes {
		other := n.process
		if other == nil || other.visible <= other.min {
			continue
		}
		if last := other.visible - 1; !p.has(last, other.log[last].id) {
			w.fail(Lossless, "%s shows the record at %d, which %s lacks", n.name, last, p.name)
		}
	}
}
