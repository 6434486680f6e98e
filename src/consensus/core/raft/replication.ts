/** Raft log replication (AppendEntries), on both leader and follower. */

import { sizeOf } from './log.ts'
import type { Progress } from './progress.ts'
import { sendSnapshot } from './snapshot.ts'
import type { RaftState } from './state.ts'
import type { EntryContent, MessageOf } from './types.ts'

/**
 * Appends entries on the leader. It may send them immediately, but counts its own copy only on disk (thesis 10.2.1).
 */
export function append(state: RaftState, contents: readonly EntryContent[]): void {
  for (const content of contents) {
    state.log.append({ index: state.log.last + 1, term: state.term, ...content })
    if (content.kind === 'configuration') state.syncProgress()
  }
}

/** Sends each follower its missing entries and the commit index. */
export function broadcast(state: RaftState): void {
  for (const [to, progress] of state.progress) replicate(state, to, progress)
}

/** Fills the follower's window. `ask` forces an append, which follows those in flight, so its reply reveals any loss. */
export function replicate(state: RaftState, to: string, progress: Progress, ask = false): void {
  let must = ask
  while (sendAppend(state, to, progress, must)) must = false
}

/** Returns whether another append may follow. */
function sendAppend(state: RaftState, to: string, progress: Progress, must: boolean): boolean {
  const { log, commit, options } = state
  if (progress.paused || progress.state === 'snapshot') return false
  const prevIndex = progress.next - 1
  const prevTerm = log.term(prevIndex)
  if (prevTerm === undefined) {
    sendSnapshot(state, to, progress)
    return false
  }
  const entries =
    progress.inflights.full || progress.probed ? [] : log.slice(progress.next, log.last, options.maxAppendBytes)
  const news = entries.length > 0 || progress.state === 'probe' || progress.sentCommit < Math.min(commit, prevIndex)
  if (!news && !must) return false
  const append = { kind: 'append', prevIndex, prevTerm, entries, commit } as const
  if (entries.length > 0 || progress.state === 'probe' || must) state.sendAtOnce(to, append)
  else state.sendCommit(to, append)
  let bytes = 0
  for (const entry of entries) bytes += sizeOf(entry)
  progress.sent(prevIndex + entries.length, bytes, commit)
  return entries.length > 0 && progress.state === 'replicate'
}

/** Accepts entries only if the preceding one matches, which implies that all earlier ones do (thesis, figure 3.1). */
export function onAppend(state: RaftState, message: MessageOf<'append'>): void {
  const { log } = state
  const { from, prevIndex, prevTerm, entries } = message
  if (prevIndex <= state.commit) checkCommitted(state, message)
  if (prevIndex < state.commit) {
    // Committed entries match every leader's log, even if they are compacted (thesis 3.6.3).
    state.send(from, { kind: 'append-reply', index: state.commit, rejected: undefined })
    return
  }
  if (!log.matches(prevIndex, prevTerm)) {
    state.send(from, { kind: 'append-reply', index: prevIndex, rejected: log.hint(prevIndex, prevTerm) })
    return
  }
  log.merge(entries, state.commit)
  const last = prevIndex + entries.length
  state.commit = Math.max(state.commit, Math.min(message.commit, last))
  state.send(from, { kind: 'append-reply', index: last, rejected: undefined })
}

/** Throws if the leader contradicts a committed entry, which means that voters who elected it had lost data. */
function checkCommitted({ log, commit }: RaftState, { prevIndex, prevTerm, entries }: MessageOf<'append'>): void {
  const overlap = Math.min(entries.length, commit - prevIndex)
  const index = prevIndex + overlap
  const term = overlap === 0 ? prevTerm : entries[overlap - 1]!.term
  const own = log.term(index)
  if (own === undefined ? term <= log.snapshot.term : term === own) return
  throw new RangeError(
    `The leader lacks committed entry ${index}, so other voters run on older copies of their data. ` +
      'Stop all members and run "phoenix consensus recover" on the node whose data you want to keep.'
  )
}
