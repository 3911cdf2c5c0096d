package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// voterJSON is a line of voters with --json.
type voterJSON struct {
	ID      string `json:"id"` // empty: unknown
	Address string `json:"address"`
	Votes   bool   `json:"votes"`
	Leads   bool   `json:"leads"`
	Answers bool   `json:"answers"`
}

// voterChange changes the voters of a lease, which limits its duration.
type voterChange func(*raftlease.Lease, context.Context) error

func (a *app) voters() *cobra.Command {
	var f groupFlags
	cmd := &cobra.Command{
		Use:   "voters --lease raft://HOST:PORT,...",
		Short: "List the voters that elect the master",
		Long: `voters lists the voters of a broker group, and shows which of them answer. A master can be
elected while more than half of the members answer. The list needs only one of them.

One member leads the voters, which has nothing to do with the master: see warmlog cluster.
A voter that is no member is new, was removed, or has lost its state.

The command needs the secret and the TLS of the brokers. The exit code is 0 if a voter
answers. docs/voters.md shows how to add, replace, move and remove voters.`,
		Example: `  warmlog voters --lease raft://a:10913,b:10913,c:10913
  warmlog voters --lease raft://a:10913 --cluster Shop/shop-a --secret-file /etc/warmlog/secret --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runVoters(cmd.Context(), &f, nil) },
	}
	f.registerForVoters(cmd)
	cmd.AddCommand(a.addVoter(), a.removeVoter(), a.recoverVoters())
	return cmd
}

func (a *app) addVoter() *cobra.Command {
	var f groupFlags
	cmd := &cobra.Command{
		Use:   "add ADDRESS --lease raft://HOST:PORT,...",
		Short: "Make a running voter a member",
		Long: `add makes the voter at ADDRESS a member, and lists the voters. Start that voter first, with
a --lease that names the present voters and itself. The master goes on meanwhile.`,
		Example: `  warmlog voters add d:10913 --lease raft://a:10913,b:10913,c:10913`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			addresses, err := raftlease.ParseURL(raftScheme + args[0])
			if err != nil || len(addresses) != 1 {
				return misuse{fmt.Errorf("ADDRESS must be one address of the form HOST:PORT, not %q", args[0])}
			}
			return a.runVoters(cmd.Context(), &f, func(l *raftlease.Lease, ctx context.Context) error {
				return l.AddVoter(ctx, addresses[0])
			})
		},
	}
	f.registerForVoters(cmd)
	return cmd
}

func (a *app) removeVoter() *cobra.Command {
	var f groupFlags
	cmd := &cobra.Command{
		Use:   "remove ADDRESS|ID --lease raft://HOST:PORT,...",
		Short: "Take a voter out of the members",
		Long: `remove ends the membership of a voter, which may be running or lost, and lists the voters.
It refuses if the remaining members that answer would be no majority. The broker of that
voter stays in its group, and can still be elected.`,
		Example: `  warmlog voters remove c:10913 --lease raft://a:10913,b:10913,c:10913`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runVoters(cmd.Context(), &f, func(l *raftlease.Lease, ctx context.Context) error {
				return l.RemoveVoter(ctx, args[0])
			})
		},
	}
	f.registerForVoters(cmd)
	return cmd
}

func (a *app) recoverVoters() *cobra.Command {
	var f groupFlags
	var force bool
	cmd := &cobra.Command{
		Use:   "recover --force --lease raft://HOST:PORT,...",
		Short: "Begin again after the loss of most voters",
		Long: `recover makes the voters that answer the only members, so that they can elect a master again.
That includes new voters with empty directories. It is for a majority that is lost for good,
and refuses while a majority answers. It takes as long as a lease lasts.

First make sure that the other voters and their brokers are stopped. If they are only cut
off, they keep a master of their own. The remaining voters may also have an old in-sync
set, and elect a broker that lacks acknowledged messages. --force accepts both risks.`,
		Example: `  warmlog voters recover --force --lease raft://a:10913,b:10913,c:10913`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !force {
				return misuse{errors.New("a recovery can lose acknowledged messages: make sure that the silent " +
					"voters and their brokers are stopped, and set --force")}
			}
			return a.runVoters(cmd.Context(), &f, (*raftlease.Lease).Recover)
		},
	}
	f.registerForVoters(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "begin again although messages may be lost")
	return cmd
}

// runVoters makes a change, unless that is nil, and prints the voters.
func (a *app) runVoters(ctx context.Context, f *groupFlags, change voterChange) error {
	if err := f.checkForVoters(); err != nil {
		return misuse{err}
	}
	user, err := f.user()
	if err != nil {
		return err
	}
	lease, err := f.lease.openVoters(user)
	if err != nil {
		return err
	}
	defer lease.Close()
	if change == nil {
		return a.listVoters(ctx, lease)
	}
	if err := change(lease, ctx); err != nil {
		return err
	}
	if err := a.listVoters(ctx, lease); err != nil {
		return fmt.Errorf("the change is made, but the list of the voters is unknown: %w", err)
	}
	return nil
}

func (a *app) listVoters(ctx context.Context, lease *raftlease.Lease) error {
	voters, err := lease.Voters(ctx)
	if err != nil {
		return err
	}
	if text := describeMajority(voters); text != "" {
		a.note(text)
	}
	var rows []voterJSON
	for _, v := range voters {
		rows = append(rows, voterJSON(v))
	}
	return printTable(a, "voter\tid\trole\tstate", rows, func(v voterJSON) []string {
		role, state := "no member", "silent"
		switch {
		case v.Leads:
			role = "leader"
		case v.Votes:
			role = "member"
		}
		if v.Answers {
			state = "answers"
		}
		return []string{v.Address, cmp.Or(v.ID, "-"), role, state}
	})
}

// describeMajority returns why some voters cannot elect a master, or an empty string.
func describeMajority(voters []raftlease.Voter) string {
	members, answering := 0, 0
	for _, v := range voters {
		if v.Votes {
			members++
			if v.Answers {
				answering++
			}
		}
	}
	switch {
	case members == 0:
		return "no voter that answers is a member: new voters form their group once all of --lease run"
	case 2*answering <= members:
		return fmt.Sprintf("no master can be elected, because only %d of %d members answer: start the others, "+
			"or see 'warmlog voters recover --help' if they are lost", answering, members)
	}
	return ""
}
