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

One member leads the voters. That is usually the voter of the master, but need not be: warmlog
cluster shows the master. A voter that is no member is new, was removed, or has lost its
state.

The command needs the secret and the TLS of the brokers. If they have --cluster Shop and
--broker-name shop-a, it needs --cluster Shop/shop-a. For embedded nodes it needs --cluster
only if their lease has one. The exit code is 0 if a voter answers.
docs/replication.md#changing-the-voters shows how to add, replace and remove voters.

A voter keeps its ID and its votes in the directory "voter" below --dir. It cannot see by
itself that its volume was rolled back to a snapshot, and could then vote twice. So after a
rollback, start it while the other voters run, which notice that, or empty the directory first.

Moving a group to voters

Two modes at once could each choose a master. So all brokers stop before the first one starts
with its new flags, and sends pause for that time. All brokers need a release that has voters:
see docs/upgrading.md. Give no broker --init: one with an empty directory would begin a new log.

From a single broker or from static mode, without any loss:

  1. Start the arbiter, if you need one.
  2. Check with warmlog status at the master that all slaves are connected, because the first
     election waits for each slave that the master knows. Stop the slaves, and then the master.
  3. At each broker, replace --replica and --master-ha by --lease and --voter. Give the master
     a --broker-id above 0 that no slave has. That turns its default name service off, so add
     --name-service if clients use that one. New brokers get empty directories.
  4. Start all brokers. The former master compares its log with the others, and is elected.
  5. Wait until warmlog cluster lists all brokers as in sync.
  6. A pair that had --in-sync 1 keeps that number, and would refuse sends after a fail-over.
     To let one broker continue alone, drop the flag and run warmlog in-sync 0 at the master.

From etcd, the voters do not learn the in-sync set, so you must force one promotion. It loses
no message if you promote the last master:

  1. Start the arbiter, if you need one.
  2. Stop the slaves. Check with warmlog cluster that the remaining broker is the master, and
     stop it, too.
  3. Delete the group's keys, so that etcd cannot elect a broker that starts with its old flags:
       etcdctl del --prefix /warmlog/DefaultCluster/broker-a/
  4. At each broker, change --lease, add --voter, and remove the flags for etcd's user and
     certificates. Start all brokers, and wait until warmlog voters shows all members.
  5. Promote the last master. status reports a possible loss, as after each forced promotion:
       warmlog promote --broker a:10911 --force
  6. Wait until warmlog cluster lists all brokers as in sync.`,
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
a --lease that names the present voters and itself. The master keeps accepting messages.`,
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
voter stays in its group, and can still be elected. Afterwards restart that broker without
--voter, or stop the arbiter.`,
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
and changes no member while a majority answers. It takes as long as a lease lasts.

You do not need it if you can start a voter at the address of each missing one, with its old
disk, a copy or an empty directory. The voters then begin again by themselves. Otherwise:

  1. Make sure that the missing voters and their brokers are stopped. If they are only cut
     off, they keep a master of their own, whose messages are lost later.
  2. Start all brokers that still have their disks, and the new voters if you have them.
  3. Run this command with --force. The voters that answer then elect a master.
  4. If the master has too few slaves, lower their number with warmlog in-sync. If no broker
     of the in-sync set is left, run warmlog promote --force at one of the others.
  5. Make each voter that starts later a member with warmlog voters add. That includes a
     former voter that returns, because it gives up its state.

The command needs --force because the remaining voters may have missed the last change of
the in-sync set. They can then elect a broker that lacks acknowledged messages.

If all voters have lost their state, you do not need this command. They form a new group by
themselves, but know no in-sync set. Start all brokers without --init, and run warmlog promote
--force at one of them. Only the messages that none of the brokers has are lost.`,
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
	user, err := f.findUser(ctx)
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
		return "no voter that answers is a member: new voters form their group once all of --lease run, " +
			"and former members once each of their addresses answers"
	case 2*answering <= members:
		return fmt.Sprintf("no master can be elected, because only %d of %d members answer: start the others, "+
			"or see 'warmlog voters recover --help' if they are lost", answering, members)
	}
	return ""
}
