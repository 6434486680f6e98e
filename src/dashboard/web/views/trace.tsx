/** The page of one trace. */

import { Card, Empty, Header, Loaded, Stat, Stats } from '../components/basics.tsx'
import { Unreachable } from '../components/links.tsx'
import { useCall } from '../hooks.ts'
import { clock, count, duration, sum } from '../model/format.ts'
import type { Mesh } from '../model/mesh.ts'
import { href, type Query } from '../route.ts'
import { Outcome, Waterfall } from './waterfall.tsx'

const POLL_MS = 3_000

export function TracePage({ mesh, id, query }: { mesh: Mesh; id: string; query: Query }) {
  const polled = useCall('trace', { id }, POLL_MS)
  const title = polled.value ? `${polled.value.operation} ${polled.value.destination}` : 'Trace'
  return (
    <>
      <Header
        title={title}
        subtitle={<code>{polled.value?.traceId ?? id}</code>}
        back={{ href: href('traces'), label: 'Traces' }}
      >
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
                <Stat label="Duration">{trace.unsampled ? 'not timed' : duration(trace.duration)}</Stat>
                <Stat label="Time in queues">
                  {trace.unsampled ? 'not timed' : duration(sum(trace.spans, ({ queued }) => queued))}
                </Stat>
                <Stat label="Failed attempts">{count(sum(trace.spans, ({ failures }) => failures?.length))}</Stat>
                <Stat label="Nodes">{count(trace.peers.length)}</Stat>
                <Stat label="Spans">{count(trace.spanCount)}</Stat>
              </Stats>
              <Waterfall mesh={mesh} trace={trace} query={query} />
            </>
          )
        }
      </Loaded>
    </>
  )
}
