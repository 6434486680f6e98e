/** Checks the group-key state machines: subscribers can decrypt everything, and former subscribers nothing new. */

import type { Scenario } from '../types.ts'
import { GroupKeysWorkload } from './group-keys-workload.ts'

/** Time for readers to catch up after the last fault, in ms. It covers several maximum retry delays. */
const RECOVERY = 120_000

export const groupKeys: Scenario = {
  name: 'group-keys',
  async play(play) {
    const { chance } = play
    const paper = new GroupKeysWorkload(play)
    try {
      for (let step = 0; step < 200; step++) {
        const reader = chance.pick(paper.readers)
        const lot = chance.between(0, 1)
        if (lot < 0.6) paper.publish()
        else if (lot < 0.7) reader.reads ? reader.leave() : reader.join()
        else if (lot < 0.75) paper.part(reader, chance.between(0, 15_000))
        else if (lot < 0.77) paper.restart()
        paper.run(chance.between(0, 1_000))
      }
      paper.run(RECOVERY)
      for (const { name, opened, since } of paper.readers.filter(({ reads }) => reads)) {
        const missing = paper.published.filter((one) => one.at >= since && !opened.has(one))
        play.must(missing.length === 0, 'a current reader can decrypt every publication', { reader: name, missing })
      }
      const names = new Set(paper.published.map(({ id, number }) => `${id} ${number}`))
      play.must(names.size === paper.published.length, 'no number is used twice under one key')
    } finally {
      play.include(paper)
    }
  }
}
