/** Runs the workload: feeds the pipeline, subscribes to alerts, sends requests and collects the results. */
import { inspect } from 'node:util'
import type { Agent, Node } from '../../../src/index.ts'
import { rawRecords } from '../dataset.ts'
import type { Outcome, Reports } from '../outcome.ts'
import { resetConnections } from '../sockets.ts'
import type { FromHost, ToHost } from '../supervisor.ts'
import { watchAlerts } from './alerts.ts'
import { ingest } from './ingest.ts'
import { interview, lookUpAirports } from './interview.ts'
import { withRetries } from './with-retries.ts'

const JOB_TIMEOUT_MS = 120_000
const CUT_AT_DAY = 100

export async function desk(node: Node, _host: string, tell: (message: FromHost) => void): Promise<void> {
  const agent = await node.agent('desk')
  process.on('message', async (message: ToHost) => {
    try {
      if (message.kind === 'idle') lookUpAirports(agent)
      if (message.kind === 'work') tell({ kind: 'outcome', outcome: await work(node, agent, tell) })
      if (message.kind === 'collect') tell({ kind: 'collect', reports: await collect(node, message.ids) })
    } catch (error) {
      tell({ kind: 'failed', error: inspect(error) })
    }
  })
}

/** Reads the results of jobs that another host submitted. */
async function collect(node: Node, ids: string[]): Promise<Reports> {
  const read = async (id: string) => [id, await node.jobs.result('reporter', id, { timeout: JOB_TIMEOUT_MS })]
  return Object.fromEntries(await Promise.all(ids.map(read)))
}

async function work(node: Node, agent: Agent, tell: (message: FromHost) => void): Promise<Outcome> {
  const records = rawRecords()
  await using alerts = await watchAlerts(agent)
  const questions = interview(agent)
  const flow = await ingest(node, records, (done) => tell({ kind: 'progress', done, total: records.length }))
  const { airports, latency } = await questions.end()

  const { data } = await withRetries(() => agent.request('aggregator', null, { type: 'statistics' }))
  const { alerts: published, ...statistics } = data
  return {
    ...flow.figures,
    statistics,
    alerts: await alerts.counted(published),
    stream: await withRetries(() => weatherOf(agent, '2014', tell)),
    airports,
    latency: { pipeline: flow.latency, alerts: alerts.latency(), ...latency }
  }
}

/** Reads one stream to its end, and cuts this host's connections on the way. */
async function weatherOf(agent: Agent, year: string, tell: (message: FromHost) => void): Promise<Outcome['stream']> {
  const stream = { days: 0, rain: 0 }
  try {
    for await (const { data: day } of agent.stream('archive', year, { type: 'days' })) {
      stream.rain += Math.round(day.rain * 10)
      if (++stream.days === CUT_AT_DAY) tell({ kind: 'cut', parts: stream.days, connections: resetConnections() })
    }
  } catch (cause) {
    // A retry would hide that the stream has not survived.
    throw stream.days === 0 ? cause : new Error(`The stream broke after ${stream.days} parts.`, { cause })
  }
  return stream
}
