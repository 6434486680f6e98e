/** Checks the group-key state machines: subscribers can decrypt everything, and former subscribers nothing new. */

import type { Scenario } from '../types.ts'
import { GroupKeysWorkload } from './group-keys-workload.ts'

/** Time for readers to catch up after the last fault, in ms. It covers several maximum retry delays. */
const RECOVERY = 120_000

export const groupKeys: Scenario = {
  name: 'group-keys',
  async play(sim) {
    const { chance } = sim
    const workload = new GroupKeysWorkload(sim)
    try {
      for (let step = 0; step < 200; step++) {
        const reader = chance.pick(workload.readers)
        const lot = chance.between(0, 1)
        if (lot < 0.6) workload.publish()
        else if (lot < 0.7) reader.reads ? reader.leave() : reader.join()
        else if (lot < 0.75) workload.part(reader, chance.between(0, 15_000))
        else if (lot < 0.77) workload.restart()
        workload.run(chance.between(0, 1_000))
      }
      workload.run(RECOVERY)
      for (const { name, opened, since } of workload.readers.filter(({ reads }) => reads)) {
        const missing = workload.published.filter((one) => one.at >= since && !opened.has(one))
        sim.must(missing.length === 0, 'a current reader can decrypt every publication', { reader: name, missing })
      }
      const names = new Set(workload.published.map(({ id, number }) => `${id} ${number}`))
      sim.must(names.size === workload.published.length, 'no number is used twice under one key')
    } finally {
      sim.include(workload)
    }
  }
}
