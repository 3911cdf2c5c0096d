package offline

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/files/archived"
)

// DropBranch gives up a branch of an archive, such as that of a rehearsed restore. The owner of the archive then
// deletes the objects that only this branch needs, so stop its stores first. name is that of the branch, as in
// [warmlog.ArchiveStats], or the key of one head. A key also selects the head of a master that was replaced.
//
// DropBranch refuses the last head of the owner. Without force it also refuses a branch with newer messages than the
// owner has, because that may be the store which has replaced the owner.
func DropBranch(ctx context.Context, bucket archive.Bucket, name string, force bool) error {
	if bucket == nil || name == "" {
		return fmt.Errorf("drop a branch: %w: a bucket and a name are required", warmlog.ErrInvalid)
	}
	c := archived.NewClient(bucket, 0)
	defer c.Close()
	if _, err := c.Drop(ctx, name, force); err != nil {
		return fmt.Errorf("drop a branch: %w", err)
	}
	return nil
}

// GiveUpPages ends the wait for the lost pages in the catalogue of an archive, and returns the number of their
// messages. Readers at all nodes then skip those as they skip a corrupt record. If a page returns after all, its
// messages can be read again. head is as in [RestoreOptions].
func GiveUpPages(ctx context.Context, bucket archive.Bucket, head string) (messages int64, _ error) {
	if bucket == nil {
		return 0, fmt.Errorf("give up pages: %w: a bucket is required", warmlog.ErrInvalid)
	}
	c := archived.NewClient(bucket, 0)
	defer c.Close()
	var pages []archived.Lack
	chosen, _, err := c.Choose(ctx, head)
	if err == nil {
		pages, err = c.AwaitedPages(ctx, chosen.Root)
	}
	if err == nil {
		err = c.GiveUp(ctx, chosen.Root, pages)
	}
	if err != nil {
		return 0, fmt.Errorf("give up pages: %w", err)
	}
	for _, p := range pages {
		messages += p.Messages()
	}
	return messages, nil
}
