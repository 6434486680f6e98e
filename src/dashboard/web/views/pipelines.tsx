/** Each pipeline as a row of stages. */

import type { StageStats } from '../../../../protocols/pipeline/messages.ts'
import type { PipelineView } from '../../../monitoring/types.ts'
import { Badge, Card, Count, Empty, Facts, Filter, Header, Meter } from '../components/basics.tsx'
import { AgentLink, NodeLink } from '../components/links.tsx'
import { count, duration, matches } from '../model/format.ts'
import type { Mesh } from '../model/mesh.ts'
import { href } from '../route.ts'
import type { ViewProps } from './view.ts'

export function Pipelines({ mesh, query }: ViewProps) {
  const pipelines = mesh.snapshot.pipelines.filter(({ id, stages }) =>
    matches(query.filter, id, ...stages.map(({ agent }) => agent))
  )
  return (
    <>
      <Header title="Pipelines" subtitle="The stage with the longest queue limits a pipeline.">
        <Filter label="Filter by pipeline or agent" value={query.filter} />
      </Header>
      {pipelines.map((pipeline) => (
        <Pipeline key={pipeline.peer + pipeline.id} mesh={mesh} pipeline={pipeline} />
      ))}
      {pipelines.length === 0 && (
        <Card>
          <Empty title={query.filter ? 'No pipeline matches the filter' : 'No pipelines'}>
            A pipeline is listed from <code>node.pipeline(id, options)</code> until it is closed.
          </Empty>
        </Card>
      )}
    </>
  )
}

function Pipeline({ mesh, pipeline }: { mesh: Mesh; pipeline: PipelineView }) {
  const { id, peer, entered, completed, inFlight, highWatermark, stages } = pipeline
  const longest = Math.max(1, ...stages.map(({ queued }) => queued))
  const summary = (
    <span class="inline-list wrap">
      <NodeLink mesh={mesh} peer={peer} />
      <span>{count(entered)} entered</span>
      <span>{count(completed)} completed</span>
      <span>
        {count(inFlight)} of {count(highWatermark)} in flight
        <Meter share={inFlight / highWatermark} tone={inFlight >= highWatermark && 'warn'} />
      </span>
      <a href={href('traces', { destination: id })}>Traces</a>
    </span>
  )
  return (
    <Card title={id} actions={summary}>
      <ol class="stages">
        {stages.map((stage) => (
          <Stage key={stage.name} stage={stage} isBottleneck={stage.queued === longest} />
        ))}
      </ol>
    </Card>
  )
}

function Stage({ stage, isBottleneck }: { stage: StageStats; isBottleneck: boolean }) {
  const { name, agent, running, queued, failed, retried, skipped, deadLettered, latency } = stage
  const timed = latency.count > 0 ? latency : undefined
  return (
    <li class={isBottleneck ? 'bottleneck' : undefined}>
      <h3>
        {name} {isBottleneck && <Badge tone="warn">Longest queue</Badge>}{' '}
        {skipped > 0 && <Badge tone="bad">{count(skipped)} dropped</Badge>}
      </h3>
      <Facts
        facts={{
          Agent: <AgentLink name={agent} />,
          Queued: <Count value={queued} tone="warn" />,
          Running: <Count value={running} />,
          'In, out': `${count(stage.in)}, ${count(stage.out)}`,
          'p50, p99': `${duration(timed?.p50)}, ${duration(timed?.p99)}`,
          Failed: <Count value={failed} tone="bad" />,
          Retried: <Count value={retried} />,
          Skipped: skipped > 0 ? <Count value={skipped} tone="bad" /> : undefined,
          'Dead letters':
            deadLettered > 0 ? <a href={href('dead-letters', { agent })}>{count(deadLettered)}</a> : undefined
        }}
      />
    </li>
  )
}
