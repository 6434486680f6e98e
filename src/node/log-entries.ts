/** Converts node events into log entries: a level, a message and fields. */

import { describeThrown, propertyOf } from '../../protocols/errors.ts'
import { transientOf } from '../delivery/transient-error.ts'
import type { GoneReason } from '../links/resumption/reconnections.ts'
import type { Logger } from '../telemetry/log.ts'
import type { NodeEvent } from './events.ts'

const PARKING_PROBLEMS = {
  'long-timer':
    'went on more than a minute into a wait, probably after a plain timer. That timer is lost if its worker stops. ' +
    'Use ctx.sleep() or the "timeout" of ctx.waitFor().',
  'foreign-promises':
    'stays on its worker while it waits, and the losers of its races may take notifications, because a library has ' +
    'replaced Promise.race(). Use ctx.race().'
}

/** The log level of each event kind. Kinds that are not listed are warnings, which the default log shows. */
const LEVELS: Partial<Record<NodeEvent['kind'], keyof Logger>> = {
  'handler-failed': 'error',
  'event-loop-blocked': 'error',
  'duplicate-identity': 'error',
  'filter-error': 'error',
  'subscription-failed': 'error',
  'pipeline-stopped': 'error',
  'storage-damaged': 'error',
  'record-unreadable': 'error',
  'job-unreadable': 'error',
  'schedule-stalled': 'error',
  'storage-write-failed': 'error',
  'scheduled-stalled': 'error',
  unlogged: 'error',
  'consensus-failed': 'error',
  'snapshot-failed': 'error',
  'certificate-refused': 'error',
  'certificate-invalid': 'error',
  'authority-unreadable': 'error',

  'peer-joined': 'info',
  'peer-left': 'info',
  'peers-forgotten': 'info',
  'peer-reconnecting': 'info',
  'peer-reconnected': 'info',
  reachability: 'info',
  refused: 'info',
  'slow-consumer': 'info',
  'subscription-standby': 'info',
  expired: 'info',
  reclaimed: 'info',
  'senders-forgotten': 'info',
  'circuit-closed': 'info',
  'overlay-changed': 'info',
  'consensus-leader': 'info',
  'consensus-members': 'info',
  'pipeline-reconfigured': 'info',
  'jobs-resumed': 'info',
  'job-limit-changed': 'info',
  'job-holds-lifted': 'info',
  'schedule-replaced': 'info',
  'certificate-reloaded': 'info',
  'revocation-list-applied': 'info',
  'authority-changed': 'info',
  'key-revoked': 'info',
  'mesh-role': 'info',
  'ticket-created': 'info',
  'host-joined': 'info',
  'host-removed': 'info',
  'host-refused': 'info',
  'mcp-list-problem': 'warn',
  'mcp-session-ended': 'info',
  'mcp-server-up': 'info',
  'mcp-server-output': 'info',

  'peer-suspect': 'debug',
  'agent-up': 'debug',
  'agent-down': 'debug',
  'agent-moved': 'debug',
  'placement-changed': 'debug',
  'circuit-half-opened': 'debug',
  'transport-changed': 'debug',
  'member-recorded': 'debug'
}

const ROUTINE_PHASES: readonly unknown[] = ['forming', 'voter', 'standby', 'disk-ok']
const ROUTINE_DEPARTURES: readonly unknown[] = ['left', 'restarted', 'refused']

const GONE_DETAILS: Partial<Record<GoneReason, string>> = {
  timeout: '; its open calls fail. Check that node and the network. limits.resumeTimeout sets the longest wait.',
  limit: '; its open calls fail, because too much data was kept for absent peers.'
}

export function levelOf(event: { kind: NodeEvent['kind']; phase?: unknown; reason?: unknown }): keyof Logger {
  if (event.kind === 'peer-gone' && ROUTINE_DEPARTURES.includes(event.reason)) return 'info'
  if (event.kind === 'consensus-recovery' && event.phase === 'rejoined') return 'info'
  if (event.kind === 'control-plane' && ROUTINE_PHASES.includes(event.phase)) return 'info'
  return LEVELS[event.kind] ?? 'warn'
}

/** The event's fields, without its error and without application data. */
export function fieldsOf(event: NodeEvent): Record<string, unknown> {
  const { error: _error, item: _item, input: _input, ...fields }: Record<string, unknown> = { ...event }
  return fields
}

/** A gateway also reports the crash of an HTTP worker as a handler's error, and that is not retried as an outage. */
function isOutage({ error, at }: { error: unknown; at: number }): boolean {
  return propertyOf(error, 'code') !== 'ERR_WORKER_LOST' && transientOf(error, at) !== undefined
}

/** The log message for an event. A kind without a case is logged as its name, its `message` and its other fields. */
export function messageOf(event: NodeEvent): string {
  switch (event.kind) {
    case 'handler-failed':
      return (
        `handler-failed: agent "${event.agent}" threw on "${event.topic ?? event.type}" ` +
        `(message ${event.id}, attempt ${event.attempt}${isOutage(event) ? ', transient error' : ''}): ` +
        describeThrown(event.error)
      )
    case 'handler-stuck':
      return (
        `handler-stuck: agent "${event.agent}" is still handling "${event.type}" (message ${event.id}) after ` +
        `${Math.round(event.runningMs)} ms, although its signal was aborted (${event.reason}). ` +
        'Unless it reads a subscription, it keeps its slot until it returns. Pass ctx.signal to the calls that it awaits.'
      )
    case 'step-not-stored':
      return (
        `step-not-stored: agent "${event.agent}" runs the step "${event.step}" for a "${event.type}" message ` +
        `(${event.id}) that is not a job, so a retry runs the step again. To store it, send with durable: 'replicated'.`
      )
    case 'job-step-ambiguous':
      return (
        `job-step-ambiguous: job ${event.id} of agent "${event.agent}" has several calls with the name of ` +
        `"${event.step}" that a later attempt cannot tell apart. One may get, or may have got, another's value, and a ` +
        "failed one may not run again. Check the job's result, and put the item's id into the name."
      )
    case 'job-step-retried':
      return (
        `job-step-retried: job ${event.id} of agent "${event.agent}" asked for another attempt after "${event.step}" ` +
        `had failed. That call will run again, but "${event.later}", which followed it, is stored and stands. If it ` +
        'is a clean-up, make it the "undo" option of the step that it reverses, or end the job with ctx.term(). If it ' +
        'is a fallback, put both calls into one outer step.'
      )
    case 'job-child-mismatch':
      return (
        `job-child-mismatch: job ${event.id} of agent "${event.agent}" passed other data to its child "${event.step}" ` +
        "than an earlier attempt, and gets the result for the earlier data. Put the item's id into the name, and " +
        'compute changing data in a step.'
      )
    case 'job-step-final':
      return (
        `job-step-final: job ${event.id} of agent "${event.agent}" asks for another attempt, in which "${event.step}" ` +
        'stays failed because a wait has followed it. If that call should run again, throw its error.'
      )
    case 'job-error-class-lost':
      return (
        `job-error-class-lost: job ${event.id} of agent "${event.agent}" has replayed the error of "${event.step}", ` +
        `which lacks the class ${event.className} or some of its fields. List that class in the handler option "errors", or test the error's name.`
      )
    case 'job-replay-changed':
      return (
        `job-replay-changed: the replay of job ${event.id} of agent "${event.agent}" did not call "${event.step}" where it ` +
        'had before. Its code has changed, or timers or I/O outside steps affect the order or choice of its calls.'
      )
    case 'job-request-changed':
      return (
        `job-request-changed: job ${event.id} of agent "${event.agent}" keeps the stored answer of "${event.step}", although ` +
        'the request has changed. Expect this after a deployment. Otherwise read the time and other changing data in a step.'
      )
    case 'job-replay-slow':
      return (
        `job-replay-slow: the replay of job ${event.id} of agent "${event.agent}" got the stored outcome of ` +
        `"${event.step}" late. If a plain timer races that call, it may have won. Use the job's sleep() or a step's "timeout".`
      )
    case 'job-replay-stalled':
      return (
        `job-replay-stalled: the replay of job ${event.id} of agent "${event.agent}" has waited for its stored call ` +
        `"${event.step}", and goes on without it. A race may get another winner. Its code has changed, was slow ` +
        'outside its steps, or has a limiter around them.'
      )
    case 'job-parking-unsafe':
      return `job-parking-unsafe: job ${event.id} of agent "${event.agent}" ${PARKING_PROBLEMS[event.reason]}`
    case 'job-undo-unsafe':
      return (
        `job-undo-unsafe: job ${event.id} of agent "${event.agent}" has undone "${event.step}" within a finished tool, whose later ` +
        'code was skipped or repeated. This is harmless if the undo reads no variable that the tool sets later, and if all effects are steps.'
      )
    case 'job-steps-unreached':
      return (
        `job-steps-unreached: job ${event.id} of agent "${event.agent}" has not reached its stored steps ` +
        `${event.steps.map((step) => `"${step}"`).join(', ')}. Its code has changed, it took another path, or their names differ in each attempt.`
      )
    case 'job-notifications-unread':
      return (
        `job-notifications-unread: job ${event.id} of agent "${event.agent}" ` +
        `${event.state === 'cancelled' ? 'was cancelled' : event.state} without taking ${event.count} of its notifications. ` +
        'To read them, use jobs.get() with steps: true, or phoenix jobs show.'
      )
    case 'job-undo-failed':
      return (
        `job-undo-failed: job ${event.id} of agent "${event.agent}" has given up ` +
        `${event.step === undefined ? 'its undo' : `"${event.step}"`}, so that clean-up is left to you. ${event.message}`
      )
    case 'send-cycle':
      return cycleMessage(event)
    case 'state-stalled':
      return `state-stalled: handlers are waiting for group "${event.group}". Check that a majority of its voters is up.`
    case 'worker-ejected':
      return (
        `worker-ejected: agent "${event.agent}" on ${event.peer} fails "${event.type}" far more often than its other ` +
        `instances, and gets no such jobs for ${event.duration} ms unless they have a key. See that node's log.`
      )
    case 'event-loop-blocked':
      return (
        `event-loop-blocked: the event loop was blocked for ${event.blockedMs} ms, longer than ` +
        `limits.failureTimeout (${event.failureTimeout} ms). Peers may have declared this node dead and sent its ` +
        'jobs elsewhere. Unless the process was suspended, the usual cause is a handler that does synchronous work. ' +
        'Move that work to a worker thread, or raise limits.failureTimeout on every node.'
      )
    case 'clock-skew':
      return (
        `clock-skew: the clock of ${event.peer} is ${Math.round(Math.abs(event.offset)) / 1_000} s ` +
        `${event.offset > 0 ? 'ahead of' : 'behind'} this node's, more than security.clockSkew allows. ` +
        'Protected messages and rumours may be refused. Synchronise both clocks.'
      )
    case 'replicated-log-unreadable':
      return (
        'replicated-log-unreadable: subscriptions get no replicated publications at present. They keep their positions ' +
        `and try again. ${event.code}: ${event.message}`
      )
    case 'subscription-failing': {
      const handler = `subscription-failing: the handler of agent "${event.owner}" for "${event.pattern}"`
      if (event.released) return `${handler} is no longer ${event.reason}.`
      if (event.reason === 'failing')
        return `${handler} fails every message, so it gets one a second until it succeeds.`
      const cause = event.key === undefined ? 'that await another run' : `with the key ${JSON.stringify(event.key)}`
      return (
        `${handler} gets no new messages, because messages ${cause} fill its queue. ` +
        'Postpone them for less time, end them with ctx.term(), or raise maxQueue and highWatermark.'
      )
    }
    case 'subscription-standby':
      return (
        `subscription-standby: the subscription "${event.name}" of agent "${event.owner}" to "${event.pattern}" ` +
        (event.released
          ? 'has taken over the position and reads now.'
          : 'waits, because another process holds its position. To share the messages instead, use "queue".')
      )
    case 'peer-joined':
      return `joined by ${event.name}, PeerId ${event.peer}`
    case 'peer-left':
      return `${event.name} is gone (${event.reason})`
    case 'peer-reconnecting':
      return `lost the connection to ${event.peer}; its calls wait for up to limits.resumeTimeout`
    case 'peer-reconnected':
      return `reconnected to ${event.peer}; its calls continue`
    case 'peer-gone':
      return `stopped waiting for ${event.peer} to reconnect (${event.reason})${GONE_DETAILS[event.reason] ?? ''}`
    case 'bootstrap-failed':
      return `${event.code}: ${event.message}; trying again`
    case 'trace-export-failed':
      return `trace-export-failed: ${event.message}; check the collector's address and OTEL_EXPORTER_OTLP_PROTOCOL`
    case 'control-unavailable':
      return `${event.code}: ${event.message}; phoenix commands cannot reach this node until it restarts`
    case 'consensus-failed':
      return (
        `${event.code}: ${event.message}; this node takes no part in group "${event.group}" until ` +
        (event.code === 'ERR_STORAGE' ? 'its disk accepts writes again' : 'it restarts')
      )
    case 'control-plane':
      return `control-plane: ${event.message}`
    case 'certificate-reloaded':
      return `${event.key} was reloaded and applies to ${event.key === 'security.certificate' ? 'all' : 'new'} connections`
    case 'revocation-list-applied':
      return `A revocation list of ${event.authority} from ${event.source} is in force (entries: ${event.entries})`
    case 'mesh-role':
      return event.role === 'issuer'
        ? `${event.isNew ? 'created a new mesh' : 'this node is the issuer of its mesh'}; add hosts with phoenix invite`
        : `this host has the role "${event.role}" in the mesh of the issuer ${event.issuer}`
    case 'certificate-unavailable':
      return `certificate-unavailable: ${event.message}`
    case 'certificate-refused':
      return `${event.message}; the previous certificate stays in use`
    case 'authority-type-ignored':
    case 'certificate-invalid':
    case 'admission-refused':
    case 'revocation-list-refused':
      return event.message
    case 'certificate-expiring':
      return `${event.key} ${event.until > event.at ? 'expires' : 'expired'} on ${new Date(event.until).toUTCString()}; ${event.key === 'host.cert' ? 'it renews once the issuer can be reached' : 'renew it'}`
    default:
      return genericMessage(event)
  }
}

function cycleMessage({ agents, keyed, resolved }: Extract<NodeEvent, { kind: 'send-cycle' }>): string {
  const names = agents.map((agent) => `"${agent}"`).join(', ')
  const cycle =
    agents.length === 1
      ? `a handler of agent ${names} awaits a send, request or job of its own agent`
      : `handlers of the agents ${names} await each other's sends, requests or jobs`
  const cause = keyed ? 'the "key" that the next message needs' : 'every slot that the next message could use'
  const effect = resolved
    ? 'The newest send was resolved early with the status "sent", which costs seconds each time. '
    : 'This is a deadlock until a timeout ends it, unless a handler only waits in a background task. '
  return (
    `send-cycle: ${cycle}, and the waiting handlers hold ${cause}. ${effect}` +
    'Do not await one step of the cycle (attach .catch() instead), give the awaited work its own handler, or ' +
    `${keyed ? 'use another "key"' : 'raise the handler option "concurrency"'}.`
  )
}

function genericMessage(event: NodeEvent): string {
  const { kind, at: _at, message, ...fields } = fieldsOf(event)
  const text = message ?? ('error' in event ? describeThrown(event.error) : undefined)
  const pairs = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => `${key}=${typeof value === 'bigint' ? value : JSON.stringify(value)}`)
  return [`${kind}:`, ...(text === undefined ? [] : [text]), ...pairs].join(' ')
}
