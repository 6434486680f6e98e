import type { Job } from '../harness/types.ts'
import { type MeshRules, measureLargeMesh } from '../ours/large-mesh/measure.ts'
import { type Case, job } from './types.ts'

interface MeshOptions extends MeshRules {
  /** The nodes of each process that start at the same time. */
  inFlight?: number
  runs?: number
}

/** Both rows of a mesh come from one measurement. */
function meshCases(name: string, size: number, { inFlight = 1, runs = 5, ...rules }: MeshOptions = {}): Case[] {
  const seconds = { warmUp: 70, measured: 30 }
  const shared = {
    optIn: true,
    runs,
    measure: (ours: Job) => measureLargeMesh(ours, rules),
    ours: job({ contender: 'ours', pattern: 'large-mesh', messages: size, size, inFlight, seconds })
  } as const
  return [
    {
      ...shared,
      name: `${name}-join`,
      unit: 'CPU s/node',
      value: ({ cpuSeconds, messages }) => cpuSeconds / messages,
      against: [{ name: 'limit', limit: 0.3, atMost: 1 }]
    },
    {
      ...shared,
      name: `${name}-idle`,
      unit: '% of a core/node',
      value: ({ extra }) => extra!['idle % of a core']!,
      against: [{ name: 'limit', limit: 0.25, atMost: 1 }]
    }
  ]
}

export const largeMeshes: readonly Case[] = [
  ...meshCases('mesh-100', 100),
  ...meshCases('mesh-250', 250, { runs: 4 }),
  ...meshCases('mesh-500', 500, { runs: 1, allowsDepartures: true, timeout: 900_000 }),
  ...meshCases('mesh-storm', 250, { inFlight: 25, allowsDepartures: true })
]
