/** Runs a case's measurements and compares the mesh with each baseline. */

import type { Case, ComparedWith } from '../cases/types.ts'
import type { Job, Measurement } from './types.ts'

/** One result row, comparing the mesh with one baseline. */
export interface Row {
  case: string
  unit: string
  value: number
  baseline: number
  /** Ratio of the two medians, or the median of the runs' ratios if both sides were measured together. */
  ratio: number
  runs: number
  /** The result of each run, in order. A row with an absolute target has none for its baseline. */
  samples: { value: number[]; baseline: number[] }
  /** Operations measured in each run. */
  messages: number
  /** The target ratio, if any. */
  aim?: string
  met?: boolean
  /** Seconds of processor time per 100,000 messages, both ends. */
  cpu: { value: number; baseline: number }
  /** Peak resident memory of both ends in MiB. */
  peakMiB: { value: number; baseline: number }
  /** 99th percentile of the latency in µs, if both sides measure it. */
  p99?: { value: number; baseline: number }
  /** Medians of the mesh's additional figures, keyed by name and unit. */
  extra?: Record<string, number>
}

export interface Pace {
  runs: number
  /** Divisor for every job's message count. */
  divisor: number
  /** Maximum number of nodes, agents and subscriptions. */
  maxSize: number
  /** Maximum baselines per case. Cases list the most demanding first. */
  baselines: number
  /** Whether one process may make several measurements. */
  used: boolean
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  const middle = sorted.length >> 1
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2
}

/** Whether the larger of two figures is less than 10 % above the smaller. A shared machine cannot resolve that. */
export function isLevel(ratio: number): boolean {
  return ratio > 1 / 1.1 && ratio < 1.1
}

function paced(job: Job, { divisor, maxSize, used }: Pace): Job {
  const least = Math.min(job.messages, job.inFlight, 256)
  const share = (messages: number) => Math.max(least, Math.ceil(messages / divisor))
  const { seconds } = job
  return {
    ...job,
    messages: share(job.messages),
    warmUp: share(job.warmUp),
    ...(seconds && { seconds: { warmUp: seconds.warmUp / divisor, measured: seconds.measured / divisor } }),
    ...(job.backlog && { backlog: share(job.backlog) }),
    ...(job.link && { bytes: Math.ceil(job.bytes / divisor) }),
    size: Math.min(job.size, maxSize),
    used: used && !job.released && !job.facesRelease && !job.isolated
  }
}

/** Measures cases against their baselines. A job that several cases share is measured once per run. */
export class Comparison {
  readonly #progress: (text: string) => void
  /** Failures are kept too. Measuring such a run again for the next case would hide them. */
  readonly #measured = new Map<string, Promise<unknown>>()

  constructor(progress: (text: string) => void) {
    this.#progress = progress
  }

  async compare(it: Case, pace: Pace): Promise<Row[]> {
    const baselines = it.against.slice(0, pace.baselines)
    const paired = baselines.find((against) => 'job' in against && (against.isPaired ?? against.job.released))
    const { measureBoth } = it
    if (paired === undefined || !('job' in paired) || measureBoth === undefined) {
      return this.#interleaved(it, baselines, pace)
    }
    const others = baselines.filter((against) => against !== paired)
    const rows = others.length === 0 ? [] : await this.#interleaved(it, others, pace)
    const [ours, theirs]: [Measurement[], Measurement[]] = [[], []]
    for (let run = 1; run <= pace.runs; run++) {
      // The hook that loads a release changes how V8 sizes the heap. On one side only, it shifts equal code by up to a tenth.
      const own = paired.job.released ? { ...it.ours, facesRelease: true } : it.ours
      const jobs: [Job, Job] = [paced(own, pace), paced(paired.job, pace)]
      const [our, their] = await this.#once(`${it.name} against ${nameOf(paired)}`, jobs, run, async () =>
        run % 2 === 0 ? (await measureBoth(jobs[1], jobs[0])).reverse() : await measureBoth(...jobs)
      )
      ours.push(our!)
      theirs.push(their!)
    }
    return [...rows, pairedRow(it, paired, ours, theirs)]
  }

  /** Interleaves the contenders and reverses their order in every other run, so that drift affects all alike. */
  async #interleaved(it: Case, baselines: readonly ComparedWith[], pace: Pace): Promise<Row[]> {
    const jobs = [...baselines.map((against) => ('job' in against ? against.job : undefined)), it.ours]
    const measured: Measurement[][] = jobs.map(() => [])
    const steps: (() => Promise<unknown>)[] = []
    for (let run = 1; run <= pace.runs; run++) {
      const order = [...jobs.entries()]
      for (const [i, job] of run % 2 === 0 ? order.reverse() : order) {
        if (job === undefined) continue
        steps.push(async () => (measured[i]![run - 1] = await this.#measure(it, paced(job, pace), run)))
      }
    }
    while (steps.length > 0) {
      const batch = steps.splice(0, it.concurrency ?? 1).map((step) => step())
      // After a failure, the rest of the batch must not disturb the next case.
      await Promise.allSettled(batch)
      await Promise.all(batch)
    }
    const ours = measured.at(-1)!
    return baselines.map((against, i) => row(it, against, ours, measured[i]!))
  }

  #measure(it: Case, job: Job, run: number): Promise<Measurement> {
    return this.#once(`${it.name} ${job.contender}`, [job], run, () => it.measure(job))
  }

  #once<T>(name: string, jobs: readonly Job[], run: number, measure: () => Promise<T>): Promise<T> {
    const key = JSON.stringify([jobs, run])
    const known = this.#measured.get(key)
    if (known !== undefined) return known as Promise<T>
    this.#progress(`${name}, run ${run}`)
    const measurement = measure()
    this.#measured.set(key, measurement)
    return measurement
  }
}

function row(it: Case, against: ComparedWith, ours: Measurement[], theirs: Measurement[]): Row {
  const both = (figure: (measurement: Measurement) => number) => ({
    value: median(ours.map(figure)),
    baseline: theirs.length === 0 ? 0 : median(theirs.map(figure))
  })
  const samples = { value: ours.map(it.value), baseline: theirs.map(it.value) }
  const value = (it.summarize ?? median)(samples.value)
  const extra = extraOf(ours)
  const baseline = 'limit' in against ? against.limit : median(samples.baseline)
  const ratio = value / baseline
  return {
    case: `${it.name}/${nameOf(against)}`,
    unit: it.unit,
    value,
    baseline,
    ratio,
    runs: ours.length,
    samples,
    messages: ours[0]!.messages,
    ...aim(against, ratio),
    cpu: both(({ cpuSeconds, messages }) => (cpuSeconds / messages) * 100_000),
    peakMiB: both(({ peakMiB }) => peakMiB),
    ...(ours[0]!.p99 !== undefined && theirs[0]?.p99 !== undefined && { p99: both(({ p99 }) => p99!) }),
    ...(extra === undefined ? {} : { extra })
  }
}

/** The two sides of a run met the same conditions and different runs did not, so the ratios are taken first. */
function pairedRow(it: Case, against: ComparedWith, ours: Measurement[], theirs: Measurement[]): Row {
  const ratio = median(ours.map((our, run) => it.value(our) / it.value(theirs[run]!)))
  return { ...row(it, against, ours, theirs), ratio, ...aim(against, ratio) }
}

function extraOf(ours: Measurement[]): Record<string, number> | undefined {
  const [first] = ours
  if (first?.extra === undefined) return undefined
  return Object.fromEntries(
    Object.keys(first.extra).map((name) => [name, median(ours.map((one) => one.extra![name]!))])
  )
}

export function nameOf(against: ComparedWith): string {
  return 'job' in against ? (against.name ?? against.job.contender) : against.name
}

function aim(against: ComparedWith, ratio: number): Pick<Row, 'aim' | 'met'> {
  const { atLeast, atMost } = against
  const goal = atLeast ?? atMost
  if (goal === undefined) return {}
  const [sign, isReached] = atLeast === undefined ? ['≤', ratio <= goal] : ['≥', ratio >= goal]
  const isParity = goal === 1 && 'job' in against
  return { aim: `${sign} ${Number(goal.toPrecision(3))}`, met: isReached || (isParity && isLevel(ratio)) }
}
