package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/store/sources"
)

func (a *app) archive() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "archive",
		Short: "Take an archive over, drop one of its branches, or give up its lost pages",
		Long: `These commands change the archive at LOCATION, which is written as for serve --archive. They
need no broker, and the conditions of running ones end within a minute. Each copy of a store
writes a branch of its archive, which inspect lists: see docs/history.md#copies-and-branches.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.takeOver(), a.dropBranch(), a.giveUpPages())
	return cmd
}

var errNoBranch = misuse{errors.New("BRANCH is empty")}

func (a *app) takeOver() *cobra.Command {
	return &cobra.Command{
		Use:   "take-over LOCATION BRANCH",
		Short: "Make a restored or copied store the owner of its archive",
		Long: `take-over lets the store that writes BRANCH delete the objects that it has inherited, once
their messages are removed. Use it when the original is lost for good, and never in a
rehearsal. The store must have run, because its branch begins with its first start.

The command drops the branch of the former owner, unless that has messages which BRANCH has
not inherited. It prints the heads that stay. They keep their objects until you drop them.`,
		Example: `  warmlog archive take-over s3://logs/broker-a 5f3a91c7`,
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[1] == "" {
				return errNoBranch
			}
			return readArchive(cmd.Context(), args[0], args[1], func(r *archiveReader) error {
				others, err := r.client.TakeOver(cmd.Context(), r.Root)
				if err != nil {
					return err
				}
				a.note("the branch " + r.Root.Branch.String() + " owns the archive")
				return a.printHeads("stays", others)
			})
		},
	}
}

func (a *app) dropBranch() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "drop LOCATION BRANCH",
		Short: "Give up a branch of an archive, such as that of a rehearsal",
		Long: `drop lets the owner of the archive delete the objects that only BRANCH needs, so stop the
stores of that branch first. In place of its name, give the key of a head to drop only that
one, such as the head of a master that was replaced.

drop refuses the last head of the owner. A branch with newer messages than the owner has may
be the store that has replaced the owner, so it needs --force.`,
		Example: `  warmlog archive drop s3://logs/broker-a 5f3a91c7`,
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[1] == "" {
				return errNoBranch
			}
			return readArchive(cmd.Context(), args[0], args[1], func(r *archiveReader) error {
				dropped, err := r.client.Drop(cmd.Context(), args[1], force)
				if err != nil {
					return err
				}
				return a.printHeads("is dropped", dropped)
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "drop the branch although it has newer messages than the owner")
	return cmd
}

// printHeads prints a line for each head, which ends with its fate.
func (a *app) printHeads(fate string, all []archived.Published) error {
	for _, p := range all {
		if !a.json {
			printf(a.out, "%v %s\n", p, fate)
		} else if err := writeJSON(a.out, headLine(p)); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) giveUpPages() *cobra.Command {
	var head string
	var force bool
	cmd := &cobra.Command{
		Use:   "give-up LOCATION",
		Short: "Stop waiting for the lost pages of the catalogue",
		Long: `give-up lists the messages in the pages of the catalogue whose two copies are both missing or
corrupt. Their readers wait, which the condition archive-failed reports. Without --force the
command changes nothing.

With --force the readers skip those messages. If a page returns after all, they can be read
again.`,
		Example: `  warmlog archive give-up s3://logs/broker-a
  warmlog archive give-up s3://logs/broker-a --force`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return readArchive(cmd.Context(), args[0], head, func(r *archiveReader) error {
				return a.runGiveUpPages(cmd.Context(), r, force)
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "give the pages up, and lose the listed messages")
	registerHead(cmd, &head)
	return cmd
}

func (a *app) runGiveUpPages(ctx context.Context, r *archiveReader, force bool) error {
	pages, err := r.client.AwaitedPages(ctx, r.Root)
	if err != nil {
		return err
	}
	var losses []sources.Loss
	for _, p := range pages {
		a.note(p.Key + " is lost")
		for _, l := range p.Losses {
			losses = append(losses, sources.Loss{Topic: l.Topic, QueueID: l.ID, From: l.From, To: l.To})
		}
	}
	if len(losses) == 0 {
		a.note("no reader waits for a page")
		return nil
	}
	if err := a.printLosses(losses); err != nil {
		return err
	}
	if !force {
		a.note("nothing has changed: give the pages up with --force")
		return nil
	}
	if err := r.client.GiveUp(ctx, r.Root, pages); err != nil {
		return err
	}
	a.note("the pages are given up")
	return nil
}
