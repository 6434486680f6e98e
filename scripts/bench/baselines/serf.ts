/** Baseline: Serf agents with default options go through the phases of a large mesh. Each is a process on loopback. */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { median } from '../harness/compare.ts'
import { cpuSecondsOf, peakMiBOf } from '../harness/other-process.ts'
import { poll } from '../harness/poll.ts'
import type { Job, Measurement } from '../harness/types.ts'
import { FIGURES } from '../ours/large-mesh/figures.ts'
import { killedOf } from '../ours/large-mesh/measure.ts'
import { freePort } from './broker.ts'

const MEMBER_EVENT = /serf: EventMember(Join|Failed): (\S+)/
const WAIT = { interval: 20, timeout: 300_000 }

/** An agent's process, and its view as its log shows it. */
class SerfAgent {
  readonly name: string
  /** Includes the agent itself. */
  readonly members = new Set<string>()
  /** When it reported each failure, in wall-clock ms. */
  readonly failures: number[] = []
  readonly #child: ChildProcess

  /** Port 0 selects a free port. */
  constructor(name: string, port: number, seedPort?: number) {
    this.name = name
    const join = seedPort === undefined ? [] : [`-join=127.0.0.1:${seedPort}`]
    const args = ['agent', `-node=${name}`, `-bind=127.0.0.1:${port}`, '-rpc-addr=127.0.0.1:0', ...join]
    this.#child = spawn('serf', args, { stdio: ['ignore', 'pipe', 'inherit'] })
    createInterface(this.#child.stdout!).on('line', (line) => {
      const [, event, member] = MEMBER_EVENT.exec(line) ?? []
      if (event === 'Join') this.members.add(member!)
      if (event === 'Failed' && this.members.delete(member!)) this.failures.push(Date.now())
    })
  }

  get pid(): number {
    return this.#child.pid!
  }

  kill(): void {
    this.#child.kill('SIGKILL')
  }
}

/** `cpuSeconds` covers the join until every view is complete. It includes the start of each process. */
export async function measureSerf({ size, inFlight, seconds }: Job): Promise<Measurement> {
  const agents: SerfAgent[] = []
  const killAll = (): void => {
    for (const agent of agents) agent.kill()
  }
  const total = (of: (pid: number) => number): number => agents.reduce((sum, { pid }) => sum + of(pid), 0)
  const converge = (): Promise<unknown> =>
    poll('the views of Serf to converge', async () => agents.every((it) => it.members.size === agents.length), WAIT)
  const start = (port: number, seedPort?: number): Promise<unknown> => {
    const agent = new SerfAgent(`node-${agents.length}`, port, seedPort)
    agents.push(agent)
    return poll(`${agent.name} to join`, async () => agent.members.has('node-0'), WAIT)
  }
  process.once('exit', killAll)
  try {
    const startedAt = performance.now()
    const seedPort = await freePort()
    await start(seedPort)
    const joinRest = async (): Promise<void> => {
      while (agents.length < size) await start(0, seedPort)
    }
    await Promise.all(Array.from({ length: inFlight }, joinRest))
    await converge()
    const join = { seconds: (performance.now() - startedAt) / 1e3, cpuSeconds: total(cpuSecondsOf) }

    await delay(seconds!.warmUp * 1e3)
    const before = total(cpuSecondsOf)
    await delay(seconds!.measured * 1e3)
    const idle = (100 * (total(cpuSecondsOf) - before)) / seconds!.measured / size
    const peakMiB = total(peakMiBOf)

    const killedAt = Date.now()
    for (const agent of agents.splice(-killedOf(size))) agent.kill()
    await converge()
    const detections = agents.flatMap(({ failures }) => failures).filter((at) => at >= killedAt)
    const extra = { [FIGURES.idleCpu]: idle, [FIGURES.detection]: (median(detections) - killedAt) / 1e3 }
    return { messages: size, ...join, peakMiB, extra }
  } finally {
    process.off('exit', killAll)
    killAll()
  }
}
