/** The functions that the torture test of replicated jobs calls in each host process. */

import { appendFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Node } from '../../../src/index.ts'
import { Client, type Load } from '../../simulate/scenarios/replicated-jobs/client.ts'
import type { Environment } from '../../simulate/scenarios/replicated-jobs/history.ts'
import type { JobPlan } from '../../simulate/scenarios/replicated-jobs/plan.ts'
import { startBrokenWorker, Worker } from '../../simulate/scenarios/replicated-jobs/worker.ts'
import { SeededRandom } from '../../simulate/seeded-random.ts'

export { changeVoters, statusOf } from '../../simulate/scenarios/paged-groups/member.ts'

const CALL_TIMEOUT_MS = 5_000

export interface Recording {
  /** The history file. All hosts append to it, which gives their entries one order. */
  readonly file: string
  /** The host's name in the history. */
  readonly host: string
  /** The name of this process. */
  readonly name: string
}

let worker: Worker
let client: Client

export async function startWorker(node: Node, recording: Recording): Promise<void> {
  worker = await Worker.start(node, environmentOf(recording))
}

export async function startSubmitter(node: Node, recording: Recording): Promise<void> {
  await startBrokenWorker(node)
  client = await Client.start(node, environmentOf(recording), CALL_TIMEOUT_MS)
}

export async function setLoad(_: Node, load: Load | undefined): Promise<void> {
  if (load === undefined) await client.stopLoad()
  else void client.startLoad(load)
}

export function submit(_: Node, plan: JobPlan): Promise<boolean> {
  return client.submit(plan)
}

export function unfinished(_: Node, plans: readonly JobPlan[]): Promise<JobPlan[]> {
  return client.unfinished(plans)
}

export function watchAll(_: Node, plans: readonly JobPlan[]): Promise<void> {
  return client.watchAll(plans)
}

export function count(): Promise<void> {
  return worker.count()
}

function environmentOf({ file, host, name }: Recording): Environment {
  return {
    name,
    chance: new SeededRandom(`${name}/${process.pid}`),
    sleep: (ms) => sleep(ms),
    record: (id, event) => appendFileSync(file, `${JSON.stringify({ ...event, id, host, at: Date.now() })}\n`)
  }
}
