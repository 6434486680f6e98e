/** Chunked snapshot transfer (InstallSnapshot), on both leader and follower. */

import type { Progress } from './progress.ts'
import type { RaftState } from './state.ts'
import type { MessageOf, Snapshot } from './types.ts'

/** Starts a transfer to a follower that needs compacted entries (thesis 5.3). */
export function sendSnapshot(state: RaftState, to: string, progress: Progress): void {
  const { snapshot } = state.log
  // Wait until an inactive follower answers a heartbeat.
  if (!progress.active) return
  progress.toSnapshot(snapshot)
  sendPart(state, to, progress, snapshot)
}

/** Only one chunk is in flight at a time. */
function sendPart(state: RaftState, to: string, progress: Progress, snapshot: Snapshot): void {
  const { index, term, configuration, data } = snapshot
  const offset = progress.received
  state.sendAtOnce(to, {
    kind: 'snapshot',
    meta: { index, term, configuration },
    offset,
    total: data.byteLength,
    data: data.subarray(offset, offset + state.options.chunkBytes)
  })
}

/** Sends the next chunk. A lower `received` means that the follower has started again. */
export function onSnapshotReply(state: RaftState, { from, index, received }: MessageOf<'snapshot-reply'>): void {
  const progress = state.progress.get(from)
  if (progress?.snapshot?.index !== index || received === progress.received) return
  progress.received = Math.min(received, progress.snapshot.data.byteLength)
  progress.backoff.arrived()
  sendPart(state, from, progress, progress.snapshot)
}

/** Resends the current chunk if this heartbeat reply ends its timeout. */
export function resumeSnapshot(state: RaftState, to: string, progress: Progress): void {
  if (progress.snapshot !== undefined && progress.backoff.shouldResend())
    sendPart(state, to, progress, progress.snapshot)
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
