package main

import "fmt"

// An appendLoad is a way to append, and the command that runs it.
type appendLoad struct {
	name    string
	command command
}

var appendLoads = []appendLoad{
	{fmt.Sprint(manyWriters, " writers"), runWriters},
	{fmt.Sprint("pipeline of ", pipelineDepth), runPipeline},
}

// servicePlaces name the processes by the distance of their index from that of the leader.
var servicePlaces = []string{"at the leader", "at a follower"}

// appendRates runs each selected load at the leader and at a follower of one new cluster.
func (b *bench) appendRates(s subject) (rates []rate, err error) {
	err = b.withService(s, servicePlan{Period: b.period}, func(g *processGroup, leader int) error {
		rates = nil
		places := servicePlaces
		if s.name == handWiredName {
			places = places[:1] // its slaves refuse appends
		}
		run := appendRun{g: g}
		for _, load := range appendLoads {
			if !selects(b.rows, load.name) {
				continue
			}
			for distance, place := range places {
				perSecond, err := run.measure((leader+distance)%replicas, load.command)
				if err != nil {
					return fmt.Errorf("%s %s: %w", load.name, place, err)
				}
				rates = append(rates, rate{rateRow{load.name, s.name, place}, perSecond})
			}
		}
		return nil
	})
	return rates, err
}

// appendRun is one round of appends, or of the calls of a table, at a new cluster.
type appendRun struct {
	g       *processGroup
	records int // appended so far
}

// measure runs a load twice at a process, and returns the rate of the second run. The first one is the warm-up.
func (r *appendRun) measure(index int, load command) (perSecond float64, err error) {
	for range 2 {
		a, err := r.g.ask(index, load)
		if err != nil {
			return 0, err
		}
		r.records += a.Count
		perSecond = float64(a.Count+a.Reads) / a.Took.Seconds()
		// The next run must not compete with a replica that catches up.
		if err := r.g.awaitRecords(r.records); err != nil {
			return 0, err
		}
	}
	return perSecond, nil
}
