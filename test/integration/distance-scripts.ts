/**
 * A worker in a process of its own, because its handlers block the event loop. It publishes no load, because a report
 * about one burst would decide how the far workers share the next.
 */

import '../kit/no-load-reports.ts'
import type { Node } from '../../src/index.ts'

let count = 0

function work(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25)
  count++
}

export async function blockingWorker(node: Node): Promise<void> {
  const worker = await node.agent('worker')
  worker.handle('call', work, { concurrency: 100_000 })
  worker.receive('work', work, { concurrency: 100_000 })
  await worker.subscribe('work', work, { queue: 'workers', concurrency: 256 }).ready
}

export function runs(): number {
  return count
}
