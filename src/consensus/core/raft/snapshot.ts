/** Chunked snapshot transfer (InstallSnapshot), on both leader and follower. */

import type { Progress } from './progress.ts'
import { type Chunk, SnapshotTransfer } from './snapshot-transfer.ts'
import type { RaftState } from './state.ts'
import type { MessageOf, Snapshot } from './types.ts'

/** Starts a transfer to a follower that needs compacted entries (thesis 5.3). */
export function sendSnapshot(state: RaftState, to: string, progress: Progress): void {
  // Wait until an inactive follower answers a heartbeat.
  if (!progress.active) return
  const sending = new SnapshotTransfer(state.log.snapshot, state.options)
  progress.toSnapshot(sending)
  fillWindow(state, to, sending)
}

function fillWindow(state: RaftState, to: string, sending: SnapshotTransfer): void {
  for (let chunk = sending.next(); chunk !== undefined; chunk = sending.next()) sendChunk(state, to, sending, chunk)
}

function sendChunk(state: RaftState, to: string, { snapshot }: SnapshotTransfer, { offset, end }: Chunk): void {
  const { index, term, configuration, data } = snapshot
  state.sendAtOnce(to, {
    kind: 'snapshot',
    meta: { index, term, configuration },
    offset,
    total: data.byteLength,
    data: data.subarray(offset, end)
  })
}

/** A newer snapshot replaces the one being sent only if the follower has none of its bytes. */
export function onSnapshotReply(state: RaftState, { from, index, received }: MessageOf<'snapshot-reply'>): void {
  const progress = state.progress.get(from)
  if (progress?.sending?.snapshot.index !== index) return
  const { sending } = progress
  progress.active = true
  const isLoss = sending.acknowledge(Math.min(received, sending.snapshot.data.byteLength))
  if (isLoss && received === 0 && index < state.log.snapshot.index) sendSnapshot(state, from, progress)
  else fillWindow(state, from, sending)
}

/** Call it once per heartbeat interval in which the follower has answered. */
export function probeSnapshot(state: RaftState, to: string, { sending }: Progress): void {
  const probe = sending?.probe()
  if (probe !== undefined) sendChunk(state, to, sending!, probe)
}

/**
 * Lowers a compaction's index to keep the entries that follow a snapshot in transit. Otherwise a slow follower of a busy
 * group would need one snapshot after another. Entries that outweigh the new snapshot are not kept.
 */
export function compactionIndex({ log, progress }: RaftState, index: number, snapshot: Snapshot): number {
  let lowest = index
  for (const follower of progress.values()) {
    const has = follower.sending?.snapshot.index ?? follower.match
    follower.catchingUp &&= has < index || follower.sending !== undefined
    if (!follower.catchingUp || has >= lowest || log.term(has) === undefined) continue
    if (log.slice(has + 1, index, snapshot.data.byteLength).length === index - has) lowest = has
  }
  return lowest
}

/** Accepts chunks in order and replies with the offset of the next one. */
export function onSnapshot(state: RaftState, message: MessageOf<'snapshot'>): void {
  const { from, term, meta, offset, total, data } = message
  if (meta.index <= state.commit) {
    state.incoming = undefined
    state.send(from, { kind: 'append-reply', index: state.commit, rejected: undefined })
    return
  }
  let { incoming } = state
  const known = incoming?.from === from && incoming.term === term && incoming.index === meta.index
  if (incoming === undefined || !known || incoming.total !== total) {
    // Two leaders may encode the same state differently, so their chunks must not be mixed.
    incoming = state.incoming = { from, term, index: meta.index, total, parts: [], received: 0 }
  }
  if (offset === incoming.received) {
    incoming.parts.push(data)
    incoming.received += data.byteLength
  }
  if (incoming.received < total) {
    state.send(from, { kind: 'snapshot-reply', index: meta.index, received: incoming.received })
    return
  }
  state.incoming = undefined
  install(state, { ...meta, data: joined(incoming.parts, total) })
  state.send(from, { kind: 'append-reply', index: meta.index, rejected: undefined })
}

/** If the log already has the snapshot's last entry, only the commit index moves (thesis, figure 5.3, step 6). */
export function install(state: RaftState, snapshot: Snapshot): void {
  state.commit = snapshot.index
  if (state.log.matches(snapshot.index, snapshot.term)) return
  state.log.restore(snapshot)
  state.installed = snapshot
  state.applying = snapshot.index
}

function joined(parts: readonly Uint8Array[], total: number): Uint8Array {
  if (parts.length === 1) return parts[0]!
  const data = new Uint8Array(total)
  let at = 0
  for (const part of parts) {
    data.set(part, at)
    at += part.byteLength
  }
  return data
}
