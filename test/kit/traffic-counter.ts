import type { Mesh } from '../../src/testing/index.ts'

/** Returns a function that advances time and counts the traffic. It replaces the trace, which would not fit in memory. */
export function trafficCounter(mesh: Mesh): (ms: number) => Promise<{ bytes: number; handshakes: number }> {
  let total = { bytes: 0, handshakes: 0 }
  mesh.trace.add = (_time, _from, _to, event, _protocol, bytes) => {
    total.bytes += bytes?.length ?? 0
    if (event === 'connect') total.handshakes++
  }
  return async (ms) => {
    total = { bytes: 0, handshakes: 0 }
    await mesh.advance(ms)
    return { ...total }
  }
}
