package turns

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// read returns the queues of some rounds in which each queue has a batch. place returns its next place.
func read(o *Order, queues, rounds int, place func(queue int) int64) (order []int) {
	for turn := queues; len(order) < rounds; {
		round := o.Round(turn, queues)
		round.Next()
		order = append(order, round.Queue)
		turn = round.End(place(round.Queue))
	}
	return order
}

func TestQueuesOnDiskFollowTheLogAndResidentOnesKeepTheirTurns(t *testing.T) {
	steps, places := []int64{10, 35, 0}, []int64{0, 0, Resident}
	got := read(new(Order), 3, 12, func(queue int) int64 {
		places[queue] += steps[queue]
		return places[queue]
	})
	if want := []int{0, 1, 2, 0, 0, 2, 0, 1, 2, 0, 0, 2}; !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v", got, want)
	}
}

func TestQueueWithAWrongPlaceStillGetsTurns(t *testing.T) {
	got := read(new(Order), 2, 2*(maxYields+2), func(queue int) int64 { return int64(queue) })
	if !slices.Contains(got[2:], 1) || slices.Contains(got[2:2*maxYields], 1) {
		t.Errorf("the order is %v", got)
	}
}

func TestRoundVisitsEachQueueOnceWhateverTheOrderHolds(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var o Order
	for range 2000 {
		n := 1 + random.IntN(8)
		var want, got []int
		for queue := range n {
			want = append(want, queue)
			o.Set(random.IntN(12), random.Int64N(100))
		}
		for round := o.Round(1+random.IntN(n), n); round.Next(); {
			got = append(got, round.Queue)
			o.Set(random.IntN(12), random.Int64N(100)) // as another reader does
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("a round of %d queues visits %v", n, got)
		}
	}
}

func TestConcurrentReadersSpreadOverTheQueuesInTheOrderOfTheLog(t *testing.T) {
	var o Order
	for queue, places := range [][2]int64{{0, 10}, {1, 26}, {2, 27}} {
		o.Set(queue, places[0])
		o.Set(queue, places[1])
	}
	var got []int
	for range 6 { // none of the reads has ended
		got = append(got, o.Pick(0))
	}
	if want := []int{0, 0, 1, 2, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v", got, want)
	}
}
