/** The keys of `Measurement.extra` that the cases of large meshes read. */
export const FIGURES = {
  idleCpu: 'idle % of a core',
  detection: 'median s to detect a crash',
  idleBytes: 'idle B/s/node',
  crashBytes: 'MB/crash',
  crashHandshakes: 'handshakes/crash',
  changeCpu: 'CPU µs/change',
  memberHeap: 'heap B/member'
} as const
