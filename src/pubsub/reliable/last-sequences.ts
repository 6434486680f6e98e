import { ByteReader } from '../../../protocols/envelope/bytes/bytes.ts'
import { readBatch } from '../../../protocols/publish-subscribe/codec.ts'
import type { Numbered } from './core/retained-stream.ts'

/** Returns the log number of each topic's last publication in the batches. Throws `ERR_MALFORMED`. */
export function lastSequences(batches: Iterable<Pick<Numbered, 'before' | 'numbers' | 'batch'>>): Map<string, number> {
  const last = new Map<string, number>()
  for (const { before, numbers, batch } of batches) {
    const deltas = new ByteReader(numbers)
    let sequence = before
    readBatch(batch, (topic) => {
      sequence += deltas.number()
      last.set(topic, sequence)
    })
  }
  return last
}
