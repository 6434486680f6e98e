/** Mutants of the Raft state machine. */

import type { Mutant } from './types.ts'

const guarantee = 'committed entries are never lost'
const scenario = 'raft'

export const raft: readonly Mutant[] = [
  {
    name: 'a vote is answered before it is on disk',
    guarantee,
    scenario,
    seed: 62,
    file: 'src/consensus/core/raft/election.ts',
    find: "state.send(from, { kind: 'vote-reply', pre, granted })",
    replace: "state.sendAtOnce(from, { kind: 'vote-reply', pre, granted })"
  },
  {
    name: 'a vote is forgotten after a restart',
    guarantee,
    scenario,
    seed: 4,
    file: 'src/consensus/core/raft/state.ts',
    find: 'this.vote = hardState.vote',
    replace: 'this.vote = undefined'
  },
  {
    name: 'a candidate counts its own vote before it is on disk',
    guarantee,
    scenario,
    seed: 18,
    file: 'src/consensus/core/raft/election.ts',
    find: 'state.becomeCandidate()\n  request(state, false, force)',
    replace: 'state.becomeCandidate()\n  state.votes.set(state.id, true)\n  request(state, false, force)\n  poll(state)'
  },
  {
    name: 'an entry of an earlier term is committed by counting',
    guarantee,
    scenario,
    seed: 1,
    file: 'src/consensus/core/raft/commit.ts',
    find: 'if (index <= state.commit || state.log.term(index) !== state.term) return',
    replace: 'if (index <= state.commit) return'
  },
  {
    name: 'an append is accepted without checking the previous entry',
    guarantee,
    scenario,
    seed: 2,
    file: 'src/consensus/core/raft/replication.ts',
    find: 'if (!log.matches(prevIndex, prevTerm)) {',
    replace: 'if (log.last < prevIndex) {'
  },
  {
    name: 'a delayed append truncates later entries',
    guarantee,
    scenario,
    seed: 4,
    file: 'src/consensus/core/raft/log.ts',
    find: 'if (entry.index <= this.#offset || term === entry.term) continue',
    replace: 'if (entry.index <= this.#offset) continue'
  },
  {
    name: 'a delayed snapshot replaces committed entries',
    guarantee,
    scenario,
    seed: 25,
    file: 'src/consensus/core/raft/snapshot.ts',
    find: 'if (meta.index <= state.commit) {',
    replace: 'if (meta.index < 0) {'
  },
  {
    name: 'an append is answered before it is on disk',
    guarantee,
    scenario,
    seed: 1,
    file: 'src/consensus/core/raft/replication.ts',
    find: "state.send(from, { kind: 'append-reply', index: last, rejected: undefined })",
    replace: "state.sendAtOnce(from, { kind: 'append-reply', index: last, rejected: undefined })"
  },
  {
    name: 'a leader counts its own unsynced entries towards a quorum',
    guarantee,
    scenario,
    seed: 1,
    file: 'src/consensus/core/raft/state.ts',
    find: 'id === this.id ? this.log.writes.stable :',
    replace: 'id === this.id ? this.log.last :'
  },
  {
    name: 'a joint configuration commits with only the new majority',
    guarantee,
    scenario,
    often: true,
    file: 'src/consensus/core/raft/quorum.ts',
    find: 'return Math.min(majorityReached(voters, reached), majorityReached(outgoing, reached))',
    replace: 'return Math.min(majorityReached(voters, reached), majorityReached(outgoing, () => Infinity))'
  },
  {
    name: 'a joint configuration elects a leader with only the new majority',
    guarantee,
    scenario,
    often: true,
    file: 'src/consensus/core/raft/quorum.ts',
    find: 'const results = [majorityVote(configuration.voters, votes), majorityVote(configuration.outgoing, votes)]',
    replace: 'const results = [majorityVote(configuration.voters, votes)]'
  },
  {
    name: 'a membership change skips joint consensus',
    guarantee,
    scenario,
    seed: 2,
    file: 'src/consensus/core/raft/configuration.ts',
    find: 'outgoing: same ? [] : current.voters',
    replace: 'outgoing: same || current.voters.length > 0 ? [] : current.voters'
  },
  {
    name: 'learners count towards a quorum',
    guarantee,
    scenario,
    seed: 12,
    file: 'src/consensus/core/raft/quorum.ts',
    find: 'const { voters, outgoing } = configuration',
    replace: 'const { outgoing } = configuration\n  const voters = [...configuration.voters, ...configuration.learners]'
  },
  {
    name: 'truncating the log keeps the truncated configurations',
    guarantee,
    scenario,
    seed: 2,
    file: 'src/consensus/core/raft/log.ts',
    find: 'this.configurations.truncateFrom(index)',
    replace: ''
  },
  {
    name: 'a read is served without confirming leadership',
    guarantee,
    scenario,
    seed: 8,
    file: 'src/consensus/core/raft/read-index.ts',
    find: 'reads.wait(context, state.commit)',
    replace: 'reads.confirmed.push({ context, index: state.commit })'
  },
  {
    name: 'a new leader serves reads before it knows the commit index',
    guarantee,
    scenario,
    seed: 3,
    file: 'src/consensus/core/raft/read-index.ts',
    find: 'if (!knowsCommit(state)) {',
    replace: 'if (state.commit < 0) {'
  },
  {
    name: 'a leader does not step down for a later term',
    guarantee,
    scenario,
    seed: 5,
    file: 'src/consensus/core/raft/raft.ts',
    find: 'if (!asks) state.becomeFollower(message.term, undefined)',
    replace: "if (!asks && state.role !== 'leader') state.becomeFollower(message.term, undefined)"
  },
  {
    name: 'a candidate with an outdated log gets a vote',
    guarantee,
    scenario,
    seed: 3,
    file: 'src/consensus/core/raft/log.ts',
    find: 'return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.last)',
    replace: 'return lastTerm >= this.lastTerm || lastIndex >= this.last'
  },
  {
    name: 'snapshot chunks are accepted at any offset',
    guarantee,
    scenario,
    seed: 4,
    file: 'src/consensus/core/raft/snapshot.ts',
    find: 'if (offset === incoming.received) {',
    replace: 'if (offset >= 0) {'
  },
  {
    name: 'a write of truncated entries counts as durable',
    guarantee,
    scenario,
    seed: 10,
    file: 'src/consensus/core/raft/write-tracker.ts',
    find: 'for (const batch of this.#inFlight) batch.last = Math.min(batch.last, index - 1)',
    replace: ''
  }
]
