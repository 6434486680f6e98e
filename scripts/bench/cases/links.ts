/** Benchmark cases between a public host and a host behind a NAT router, on links with a rate limit, delay and loss. */

import type { AccessLink } from '../../../test/kit/nat-network.ts'
import { missingPrograms } from '../baselines/broker.ts'
import { missingForLoss } from '../harness/lossy.ts'
import type { Job } from '../harness/types.ts'
import { measureRedial, measureSmallCalls, measureTransfer } from '../links/measure.ts'
import { type Case, type ComparedWith, job } from './types.ts'

const SLOW: AccessLink = { bitsPerSecond: 2e6, roundTrip: 40 }
const LOSSY: AccessLink = { ...SLOW, loss: 0.03 }

const shared = {
  kind: 'emulated link',
  sideBySide: true,
  // Three runs of three contenders.
  concurrency: 9,
  lacks: missingPrograms('ip', 'nft', 'tc', 'conntrack', 'vde_switch', 'wirefilter') ?? missingForLoss()
} as const
const lacksNats = missingPrograms('nats-server', 'openssl')

const nats = (ours: Job): ComparedWith => ({ job: { ...ours, contender: 'nats' }, lacks: lacksNats })

/** The time and the bytes come from one measurement. */
function transfers(name: string, load: Partial<Job>, concurrency: number = shared.concurrency): Case[] {
  return Object.entries({ message: 'acknowledged', reply: 'requests' } as const).flatMap(([form, pattern]): Case[] => {
    const ours = job({ contender: 'ours', pattern, messages: 1, size: 2, ...load })
    const against = [{ job: { ...ours, contender: 'tcp' }, atMost: 1.2 }, nats(ours)]
    const both = { ...shared, concurrency, measure: measureTransfer, ours, against }
    return [
      { ...both, name: `link-${name}-${form}-time`, unit: 's', value: ({ seconds }) => seconds },
      { ...both, name: `link-${name}-${form}-bytes`, unit: 'MB', value: ({ extra }) => extra!['wire MB']! }
    ]
  })
}

/** All four figures come from one measurement. With loss, a call waits for retransmissions, so it has no target. */
function smallCalls(name: string, link: AccessLink): Case[] {
  const ours = job({ contender: 'ours', pattern: 'control', messages: 1, size: 2, bytes: 2.5e6, link })
  const besideTcp = { name: 'tcp', job: { ...ours, beside: 'tcp' }, ...(link.loss === undefined && { atMost: 2 }) }
  return ['requests', 'tokens'].flatMap((calls) =>
    ['p50', 'p95'].map(
      (percentile): Case => ({
        ...shared,
        name: `link-${name}-${calls}-${percentile}`,
        unit: `ms ${percentile}`,
        measure: measureSmallCalls,
        value: ({ extra }) => extra![`${calls} ms ${percentile}`]!,
        ours,
        against: [besideTcp, nats(ours)]
      })
    )
  )
}

function redial(name: string, hosts: number): Case {
  const ours = job({ contender: 'ours', pattern: 'redial', messages: 1, size: hosts, link: SLOW })
  return {
    ...shared,
    name: `link-redial-${name}`,
    unit: 's',
    measure: measureRedial,
    value: ({ seconds }) => seconds,
    ours,
    against: [{ name: '3-s', limit: 3, atMost: 1 }, nats(ours)]
  }
}

export const linkCases: readonly Case[] = [
  ...transfers('256k', { link: { ...SLOW, bitsPerSecond: 256e3 }, bytes: 400e3 }),
  ...transfers('2m', { link: SLOW, bytes: 3e6 }),
  ...transfers('lossy', { link: LOSSY, bytes: 3e6 }),
  // More links of this rate at once would slow each other down.
  ...transfers('600ms', { link: { bitsPerSecond: 20e6, roundTrip: 600 }, bytes: 16e6 }, 3),
  ...transfers('1g', { link: { bitsPerSecond: 1e9 }, bytes: 16e6, messages: 12, inFlight: 3 }, 1),
  ...smallCalls('2m', SLOW),
  ...smallCalls('lossy', LOSSY),
  redial('direct', 2),
  redial('relay', 3)
]
