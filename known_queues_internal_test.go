package warmlog

// AllQueuesKnown gives the tests of known_queues_test.go the answer that retention gets.
func AllQueuesKnown(s *Store) bool { return s.dispatch.AllQueuesKnown() }
