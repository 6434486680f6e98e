/** The waterfall of one trace. */

import type { Trace } from '../../../monitoring/types.ts'
import { Badge, Card, Empty, Facts, Header, Loaded, Stat, Stats } from '../components/basics.tsx'
import { AgentLink, NodeLink, Unreachable } from '../components/links.tsx'
import { useCall } from '../hooks.ts'
import { clock, count, duration, sum } from '../model/format.ts'
import type { Mesh } from '../model/mesh.ts'
import { href, updateQuery } from '../route.ts'

type Span = Trace['spans'][number]

/** The share of the timeline, in CSS, from one time to another. */
type Scale = (from: number, to: number) => { left: string; width: string }

const POLL_MS = 3_000
const TICKS = [0, 0.25, 0.5, 0.75, 1]
const NODE_COLOURS = 6
const MAX_INDENT = 12

export function Outcome({ of: { error, running } }: { of: Pick<Span, 'error' | 'running'> }) {
  if (error !== undefined) return <Badge tone="bad">{error}</Badge>
  return running ? <Badge tone="warn">Running</Badge> : <Badge tone="good">OK</Badge>
}

export function TracePage({ mesh, id, selected }: { mesh: Mesh; id: string; selected: string | undefined }) {
  const polled = useCall('trace', { id }, POLL_MS)
  const title = polled.value ? `${polled.value.operation} ${polled.value.destination}` : 'Trace'
  return (
    <>
      <Header title={title} subtitle={<code>{id}</code>} back={{ href: href('traces'), label: 'Traces' }}>
        {polled.value?.spans[0] && <Outcome of={polled.value.spans[0]} />}
      </Header>
      <Loaded from={polled}>
        {(trace) =>
          trace === null ? (
            <Card>
              <Empty title="No node has this trace">
                It was not sampled, or newer traces have replaced it in the nodes' buffers.
              </Empty>
            </Card>
          ) : (
            <>
              <Unreachable mesh={mesh} peers={trace.unreachable} subject="spans" />
              <Stats>
                <Stat label="Started">{clock(trace.start)}</Stat>
                <Stat label="Duration">{duration(trace.duration)}</Stat>
                <Stat label="Time in queues">{duration(sum(trace.spans, ({ queued }) => queued))}</Stat>
                <Stat label="Failed attempts">{count(sum(trace.spans, ({ failures }) => failures?.length))}</Stat>
                <Stat label="Nodes">{count(trace.peers.length)}</Stat>
                <Stat label="Spans">{count(trace.spanCount)}</Stat>
              </Stats>
              <Waterfall mesh={mesh} trace={trace} selected={selected} />
            </>
          )
        }
      </Loaded>
    </>
  )
}

function Waterfall({ mesh, trace, selected }: { mesh: Mesh; trace: Trace; selected: string | undefined }) {
  const start = Math.min(...trace.spans.map((span) => span.start - (span.queued ?? 0)))
  const length = roundUp(Math.max(...trace.spans.map((span) => span.start + span.duration - start)))
  const share = (ms: number) => `${(100 * ms) / length}%`
  const scale: Scale = (from, to) => ({ left: share(from - start), width: share(to - from) })
  const legend = (
    <span class="legend">
      <span class="key caller">Caller waits</span>
      <span class="key queue">In queue</span>
      <span class="key handler">Handler runs</span>
      <span class="key failure">Failed attempt</span>
    </span>
  )
  return (
    <Card title="Waterfall" actions={legend}>
      <div class="waterfall">
        <div class="span axis">
          <span>Node and operation</span>
          <span class="track">
            {TICKS.map((tick) => (
              <span key={tick}>{duration(tick * length)}</span>
            ))}
          </span>
          <span class="time">Duration</span>
        </div>
        {trace.spans.map((span) => (
          <div key={span.spanId} class={`colour-${trace.peers.indexOf(span.peer) % NODE_COLOURS}`}>
            <SpanRow mesh={mesh} span={span} scale={scale} isOpen={span.spanId === selected} />
            {span.spanId === selected && <SpanDetails mesh={mesh} span={span} origin={start} />}
          </div>
        ))}
      </div>
    </Card>
  )
}

/** Extends the timeline, so that its four intervals are round figures. */
function roundUp(length: number): number {
  const interval = Math.max(0.01, length / 4)
  const unit = 10 ** Math.floor(Math.log10(interval))
  return 4 * unit * [1, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10].find((factor) => factor * unit >= interval)!
}

function SpanRow({ mesh, span, scale, isOpen }: { mesh: Mesh; span: Span; scale: Scale; isOpen: boolean }) {
  const { operation, destination, start, queued = 0, attempts = 1, failures = [], error, running } = span
  const isHandler = operation === 'process'
  return (
    <button
      type="button"
      class="span"
      aria-expanded={isOpen}
      onClick={() => updateQuery({ span: isOpen ? undefined : span.spanId })}
    >
      <span class="label" style={{ paddingLeft: `${14 * Math.min(MAX_INDENT, span.depth)}px` }}>
        <span class="node-name">{span.peer === mesh.snapshot.observer ? mesh.nameOf(span.peer) : span.node}</span>
        <span class="operation-name" title={`${operation} ${destination}`}>
          {operation} <strong>{destination}</strong>
        </span>
        {attempts > 1 && <Badge tone="warn">{isHandler ? `attempt ${attempts}` : `${attempts} attempts`}</Badge>}
        {(error || running) && <Outcome of={span} />}
      </span>
      <span class="track">
        {queued > 0 && <span class="bar queue" style={scale(start - queued, start)} />}
        <span
          class={`bar ${isHandler ? 'handler' : 'caller'} ${error ? 'failed' : ''}`}
          style={scale(start, start + span.duration)}
        />
        {failures.map(({ at, code }, index) => (
          <span key={index} class="bar failure" title={code} style={{ left: scale(at, at).left }} />
        ))}
      </span>
      <span class="time">
        {queued >= 1 && <span class="muted">{duration(queued)} queued + </span>}
        {span.unsampled ? 'not timed' : duration(span.duration)}
      </span>
    </button>
  )
}

function SpanDetails({ mesh, span, origin }: { mesh: Mesh; span: Span; origin: number }) {
  const { operation, destination, failures = [] } = span
  const isForAgent = mesh.agents.some(({ name }) => name === destination)
  return (
    <div class="span-details">
      <Facts
        facts={{
          Node: <NodeLink mesh={mesh} peer={span.peer} />,
          Destination: isForAgent ? <AgentLink name={destination} /> : destination,
          Type: span.type && <code>{span.type}</code>,
          Receiver: span.target && <NodeLink mesh={mesh} peer={span.target} />,
          Transport: span.transport,
          Started: `after ${duration(span.start - origin)}`,
          'Queue time': span.queued === undefined ? undefined : duration(span.queued),
          [operation === 'process' ? 'Handler time' : 'Duration']: span.unsampled
            ? 'unknown, because the trace was not sampled'
            : duration(span.duration),
          [operation === 'process' ? 'Attempt' : 'Attempts']: span.attempts,
          Error: span.error && <code>{span.error}</code>,
          'Message ID': span.messageId && <code>{span.messageId}</code>,
          'Span ID': <code>{span.spanId}</code>
        }}
      />
      {failures.length > 0 && (
        <ol>
          {failures.map(({ at, peer, code }, index) => (
            <li key={index}>
              Failed after {duration(at - origin)} with <code>{code}</code>
              {peer !== '' && ` on ${mesh.nameOf(peer)}`}
            </li>
          ))}
        </ol>
      )}
    </div>
  )
}
