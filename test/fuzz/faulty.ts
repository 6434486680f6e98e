import type { Target } from '../../scripts/fuzz/targets/target.ts'

function faulty(name: string, play: (bytes: Uint8Array) => void): Target {
  return { name, seeds: () => [Buffer.from('some seed')], play: (bytes) => play(bytes) === undefined }
}

const kept: Uint8Array[] = []

/** Several deliberately faulty decoders and one correct decoder. */
export const targets: readonly Target[] = [
  faulty('sound', () => {}),
  // Random search would need four billion inputs.
  faulty('crashes behind the fourth door', (bytes) => {
    if (bytes[0] !== 0xc1) return
    if (bytes[1] !== 0x07) return
    if (bytes[2] !== 0x99) return
    if (bytes[3] === 0x5a) throw new RangeError('nobody was to come here')
  }),
  faulty('keeps what it reads', () => {
    kept.push(new Uint8Array(1 << 20))
  }),
  faulty('hangs', (bytes) => {
    while (bytes[0] === 0x68);
  }),
  faulty('takes all memory', (bytes) => {
    const isOther = bytes.length > 0 && bytes[0] !== 0x73
    for (const taken: unknown[] = []; isOther; ) taken.push(new Array(1_000).fill(0.5))
  })
]
