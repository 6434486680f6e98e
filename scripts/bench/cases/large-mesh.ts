import { missingPrograms } from '../baselines/broker.ts'
import { measureSerf } from '../baselines/serf.ts'
import { measureSolo } from '../harness/solo.ts'
import type { Job, Measurement } from '../harness/types.ts'
import { FIGURES } from '../ours/large-mesh/figures.ts'
import { type MeshRules, measureLargeMesh } from '../ours/large-mesh/measure.ts'
import { type Case, type ComparedWith, job, latestRelease } from './types.ts'

interface MeshOptions extends MeshRules {
  /** The nodes that join at the same time. */
  inFlight?: number
  runs?: number
  /** The target for the CPU seconds of a join. */
  joinLimit?: number
  /** Also runs the latest release and Serf. */
  hasBaselines?: boolean
}

const KIT_TIMEOUT_MS = 3_600_000

const lacksSerf = missingPrograms('serf')

/** All rows of a mesh come from one measurement. */
function meshCases(name: string, size: number, options: MeshOptions): Case[] {
  const { inFlight = 4, runs = 3, joinLimit = 0.25, hasBaselines = false, ...rules } = options
  const seconds = { warmUp: 70, measured: 30 }
  const plain = job({ contender: 'ours', pattern: 'large-mesh', messages: size, size, inFlight, seconds })
  const row = (row: string, unit: string, limit: number, value: (measurement: Measurement) => number): Case => {
    const baselines: ComparedWith[] = [
      latestRelease({ ours: plain, unit }),
      { job: { ...plain, contender: 'serf' }, lacks: lacksSerf }
    ]
    return {
      name: `${name}-${row}`,
      optIn: true,
      runs,
      unit,
      measure: (asked: Job) => (asked.contender === 'serf' ? measureSerf(asked) : measureLargeMesh(asked, rules)),
      value,
      ours: { ...plain, facesRelease: hasBaselines },
      against: [{ name: 'limit', limit, atMost: 1 }, ...(hasBaselines ? baselines : [])]
    }
  }
  return [
    row('join', 'CPU s/node', joinLimit, ({ cpuSeconds, messages }) => cpuSeconds / messages),
    row('idle', '% of a core/node', 0.1, ({ extra }) => extra![FIGURES.idleCpu]!),
    row('crash', 's to detect', 13, ({ extra }) => extra![FIGURES.detection]!)
  ]
}

/** One run is enough, because the test kit repeats its work exactly. `unit` is one of `FIGURES`. */
function kitCase(name: string, unit: string, ours: Job, against: ComparedWith): Case {
  const measure = (asked: Job): Promise<Measurement> => measureSolo(asked, KIT_TIMEOUT_MS)
  return { name, optIn: true, runs: 1, unit, measure, value: ({ extra }) => extra![unit]!, ours, against: [against] }
}

const kit = (size: number, crashes: 0 | 1): Job =>
  job({ contender: 'kit-traffic', pattern: 'large-mesh', messages: crashes, size })
const crash = (name: string, unit: string): Case =>
  kitCase(`mesh-kit-crash-${name}`, unit, kit(500, 1), latestRelease({ ours: kit(500, 1), unit }))

const crowd = (size: number): Job => job({ contender: 'many-members', pattern: 'large-mesh', messages: 700, size })
/** A tenfold mesh may double the cost of a change, of idling and of a member. */
const perMember = (name: string, unit: string): Case =>
  kitCase(`mesh-members-${name}`, unit, crowd(4_950), { name: '495', job: crowd(495), atMost: 2 })

export const largeMeshes: readonly Case[] = [
  ...meshCases('mesh-100', 100, { hasBaselines: true }),
  ...meshCases('mesh-1000', 1_000, { inFlight: 10, runs: 1, joinLimit: 0.5, timeout: 1_800_000 }),
  ...meshCases('mesh-storm', 250, { inFlight: 250, joinLimit: 0.5, allowsDepartures: true }),
  kitCase('mesh-kit-idle', FIGURES.idleBytes, kit(1_000, 0), { name: '60', job: kit(60, 0), atMost: 2 }),
  crash('bytes', FIGURES.crashBytes),
  crash('handshakes', FIGURES.crashHandshakes),
  perMember('change', FIGURES.changeCpu),
  perMember('idle', FIGURES.idleCpu),
  perMember('heap', FIGURES.memberHeap)
]
