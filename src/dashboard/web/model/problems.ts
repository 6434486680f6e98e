/** Finds what needs an operator's attention. */

import type { AgentView, GroupView, NodeView } from '../../../monitoring/types.ts'
import { age, count, plural, sum } from './format.ts'
import { type JobTotals, queueName } from './jobs.ts'
import { healthOf, type Mesh, statusOf } from './mesh.ts'
import type { Query, ViewName } from './views.ts'

export interface Problem {
  tone: 'bad' | 'warn'
  subject: string
  /** The rest of a sentence that starts with the subject. */
  text: string
  /** The view with the details. */
  view: ViewName
  query: Query
}

interface AgentProblem extends Problem {
  /** A word or two for the list of agents. */
  label: string
}

/** A smaller lag of a subscriber, queue group or Raft follower is normal under load. */
export const LAG_THRESHOLD = 100
const RECENT_ERROR_MS = 60_000
const RECENT_SKIP_MS = 600_000
/** More nodes than this in one state are listed as one problem. */
const MAX_NODES_PER_STATE = 3

/** Errors come before warnings. */
export function problemsOf(mesh: Mesh, jobs?: JobTotals): Problem[] {
  const problems = [
    ...nodeProblems(mesh),
    ...mesh.snapshot.groups.flatMap((group) => groupProblems(group, mesh)),
    ...deliveryProblems(mesh),
    ...(jobs ? jobProblems(jobs, mesh) : []),
    ...mesh.agents.flatMap((agent) => agentProblems(agent, mesh)),
    ...flowProblems(mesh),
    ...skipProblems(mesh)
  ]
  return problems.sort((a, b) => Number(b.tone === 'bad') - Number(a.tone === 'bad'))
}

function* nodeProblems(mesh: Mesh): Generator<Problem> {
  if (!mesh.nodes.some(({ state }) => state === 'up' || state === 'connecting')) {
    yield { tone: 'bad', subject: 'No node', text: 'is reporting', view: 'topology', query: {} }
  }
  for (const [{ tone, label, meaning }, nodes] of Map.groupBy(mesh.nodes, statusOf)) {
    if (tone !== 'bad' && tone !== 'warn') continue
    const one = ({ name, peer, state, since, reconnecting }: NodeView): Problem => {
      const text = state === 'failed' && !reconnecting ? `failed ${age(mesh.snapshot.at - since)} ago` : meaning
      return { tone, subject: name, text, view: 'topology', query: { node: peer } }
    }
    if (nodes.length <= MAX_NODES_PER_STATE) yield* nodes.map(one)
    else {
      const text = `are in the state "${label}"`
      yield { tone, subject: plural(nodes.length, 'node'), text, view: 'topology', query: { filter: label } }
    }
  }
}

function groupProblems({ name, leader, members }: GroupView, mesh: Mesh): Problem[] {
  const about = { subject: name, view: 'groups', query: {} } as const
  if (leader === undefined) return [{ ...about, tone: 'bad', text: 'has no Raft leader' }]
  return members.flatMap(({ peer, voter, error, lag = 0 }): Problem[] => {
    const member = mesh.nameOf(peer)
    if (error !== undefined) return [{ ...about, tone: 'bad', text: `has a failed replica on ${member}: ${error}` }]
    if (voter && mesh.node(peer)?.state === 'failed')
      return [{ ...about, tone: 'warn', text: `has lost its voter ${member}` }]
    return lag < LAG_THRESHOLD ? [] : [{ ...about, tone: 'warn', text: `is ${count(lag)} entries behind on ${member}` }]
  })
}

function* deliveryProblems(mesh: Mesh): Generator<Problem> {
  if (mesh.deadLetters > 0) {
    const text = `${mesh.deadLetters === 1 ? 'awaits' : 'await'} replay or deletion`
    yield { tone: 'bad', subject: plural(mesh.deadLetters, 'dead letter'), text, view: 'dead-letters', query: {} }
  }
  // Unacknowledged messages are normal while handlers hold them, or while the sender keeps completing others.
  const held = sum(mesh.agents, ({ running, queued }) => running + queued)
  for (const node of mesh.nodes) {
    const health = healthOf(node)
    if (health === undefined || health.outbox <= held + health.rates.sent) continue
    const text = `has ${plural(health.outbox, 'message')} waiting in its outbox`
    yield { tone: 'warn', subject: node.name, text, view: 'topology', query: { node: node.peer } }
  }
}

function* jobProblems({ counts, pauses }: JobTotals, mesh: Mesh): Generator<Problem> {
  for (const { agent, failed } of counts) {
    const text = `has ${plural(failed, 'failed job')}`
    if (failed > 0) yield { tone: 'bad', subject: agent, text, view: 'jobs', query: { agent, state: 'failed' } }
  }
  for (const { since, ...query } of pauses) {
    const text = `has been paused for ${age(mesh.snapshot.at - since)}`
    yield { tone: 'warn', subject: queueName(query), text, view: 'jobs', query }
  }
}

export function agentProblems(agent: AgentView, mesh: Mesh): AgentProblem[] {
  const { name, errors, circuits, queued, running } = agent
  const about = { subject: name, view: 'agents', query: { name } } as const
  const recent = errors.filter(({ at, kind }) => kind !== 'jobs-paused' && mesh.snapshot.at - at < RECENT_ERROR_MS)
  const problems: AgentProblem[] = []
  if (agent.instances === 0) {
    const waiting = queued > 0 ? `, ${plural(queued, 'message')} waiting` : ''
    problems.push({ ...about, tone: 'bad', label: 'No instance', text: `has no running instance${waiting}` })
  }
  if (circuits.length > 0)
    problems.push({
      ...about,
      tone: 'bad',
      label: 'Circuit open',
      text: `has ${plural(circuits.length, 'open circuit')}`
    })
  if (agent.overdue > 0) {
    const text = `may be stuck: ${plural(agent.overdue, 'job')} running unusually long, the oldest for ${age(agent.oldest)}`
    problems.push({ ...about, tone: 'warn', label: 'May be stuck', text })
  }
  if (agent.instances > 0 && hasBacklog(agent)) {
    problems.push({
      ...about,
      tone: 'warn',
      label: 'Backlog',
      text: `has ${plural(queued, 'job')} queued behind ${count(running)} running`
    })
  }
  if (recent.length > 0) {
    const { code, kind, peer } = recent[0]!
    problems.push({
      ...about,
      tone: 'warn',
      label: 'Errors',
      text: `had errors in the last minute (${code ?? kind}); see the log of ${mesh.nameOf(peer)}`
    })
  }
  return problems
}

/** Whether a queued job may wait more than a second. The rate alone would hide a slow handler beside a fast one. */
function hasBacklog({ queued, running, rate, latency }: AgentView): boolean {
  return queued > rate || queued * (latency?.p99 ?? 0) > 1_000 * Math.max(1, running)
}

function highestLag(subscribers: { lag: number }[]): number {
  return Math.max(0, ...subscribers.map(({ lag }) => lag))
}

function* flowProblems({ topics, snapshot: { queues, pipelines } }: Mesh): Generator<Problem> {
  for (const { pattern, subscribers } of topics) {
    const down = subscribers.filter(({ down }) => down)
    for (const [agent, instances] of Map.groupBy(down, ({ agent }) => agent)) {
      const text = `has lost its subscriber ${agent}, last seen ${plural(highestLag(instances), 'publication')} behind`
      yield { tone: 'bad', subject: pattern, text, view: 'topics', query: {} }
    }
    const lag = highestLag(subscribers.filter(({ down }) => !down))
    const text = `has a subscriber ${count(lag)} publications behind`
    if (lag >= LAG_THRESHOLD) yield { tone: 'warn', subject: pattern, text, view: 'topics', query: {} }
  }
  for (const { name, backlog } of queues) {
    const text = `has ${count(backlog)} publications waiting for a member`
    if (backlog >= LAG_THRESHOLD) yield { tone: 'warn', subject: name, text, view: 'topics', query: {} }
  }
  for (const { id, inFlight, highWatermark } of pipelines) {
    const text = 'is full, so its source has to wait'
    if (inFlight >= highWatermark) yield { tone: 'warn', subject: id, text, view: 'pipelines', query: {} }
  }
}

/** Skipped items are lost without a dead letter. */
function* skipProblems({ snapshot: { pipelines, logs, at } }: Mesh): Generator<Problem> {
  const skips = logs.filter((log) => log.kind === 'pipeline-skipped' && at - log.at < RECENT_SKIP_MS)
  for (const { id, peer, stages } of pipelines) {
    for (const { name, skipped } of stages) {
      const last = skips.find((log) => log.peer === peer && log.fields.pipeline === id && log.fields.stage === name)
      if (last === undefined || skipped === 0) continue
      const text = `has dropped ${plural(skipped, 'item')} at stage ${name} (${last.code})`
      yield { tone: 'bad', subject: id, text, view: 'pipelines', query: {} }
    }
  }
}
