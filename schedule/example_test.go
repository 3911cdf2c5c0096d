package schedule_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

// A scheduled message arrives in its queue when it is due, unless it is cancelled before.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "schedule")
	exitOn(err)
	defer func() { exitOn(os.RemoveAll(dir)) }()
	store, err := warmlog.Open(dir, warmlog.Options{})
	exitOn(err)
	defer func() { exitOn(store.Close()) }() // also stops the scheduler
	scheduler, err := schedule.Open(store, schedule.Options{})
	exitOn(err)

	remind := func(text string, delay time.Duration) schedule.ID {
		id, err := scheduler.At(ctx, &message.Message{Topic: "reminders", Body: []byte(text)}, store.Now().Add(delay))
		exitOn(err)
		return id
	}
	unpaid := remind("the invoice is unpaid", time.Hour)
	remind("the tea is ready", 50*time.Millisecond)
	exitOn(scheduler.Cancel(ctx, unpaid))

	for item, err := range store.FollowFrom(ctx, "reminders", 0, warmlog.Position{}) { // waits
		exitOn(err)
		fmt.Println(string(item.Body()))
		break // a real consumer does not end
	}
	// Output: the tea is ready
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
