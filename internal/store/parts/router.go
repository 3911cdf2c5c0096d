package parts

import (
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/remote"
)

// Router is the router of the node or broker that a store belongs to. It records which node each group reads from.
type Router interface {
	// NoteRead is called after each read that a user makes for a group with warmlog.Store.Get.
	NoteRead(remote.Name, *getmessage.Batch)
}
