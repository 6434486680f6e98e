/** Subscriptions with their lag, queue groups, and the live tail. */

import type { TopicView } from '../../../monitoring/types.ts'
import { Badge, Card, Count, Empty, Filter, Header, Meter, Notice } from '../components/basics.tsx'
import { AgentLink, NodeLinks } from '../components/links.tsx'
import { Table } from '../components/table.tsx'
import { matches, plural, rate, sum } from '../model/format.ts'
import { LAG_THRESHOLD } from '../model/problems.ts'
import { href } from '../route.ts'
import { Positions } from './positions.tsx'
import { Tail } from './tail.tsx'
import type { ViewProps } from './view.ts'

export function Topics({ mesh, query }: ViewProps) {
  const { queues, omitted } = mesh.snapshot
  const isLagging = ({ lag }: { lag: number }) => Number(lag >= LAG_THRESHOLD)
  const subscriptions = mesh.topics
    .flatMap(rowsOf)
    .filter(({ pattern, agent, peers }) =>
      matches(query.filter, pattern, agent, ...peers.map((peer) => mesh.nameOf(peer)))
    )
    .sort((a, b) => Number(b.down) - Number(a.down) || isLagging(b) - isLagging(a))
  const highest = Math.max(LAG_THRESHOLD, ...mesh.topics.map(({ lag }) => lag), ...queues.map(({ backlog }) => backlog))
  const backlog = (value = 0) => (
    <>
      <Count value={value} tone={value >= LAG_THRESHOLD ? 'warn' : undefined} />
      <Meter share={value / highest} tone={value >= LAG_THRESHOLD && 'warn'} />
    </>
  )
  return (
    <>
      <Header title="Topics" subtitle="Lag is the number of publications that a subscriber has yet to process.">
        <Filter label="Filter by topic, agent or node" value={query.filter} />
      </Header>
      {omitted.topics > 0 && (
        <Notice tone="warn">The reports leave out {plural(omitted.topics, 'quieter topic')}.</Notice>
      )}
      <Card title="Subscriptions">
        <Table
          rows={subscriptions}
          keyOf={({ pattern, agent }) => `${pattern} ${agent}`}
          pageSize={10}
          empty={
            <Empty title={query.filter ? 'No subscription matches the filter' : 'No subscriptions'}>
              A topic is listed while an agent subscribes to it. The live tail works for any topic.
            </Empty>
          }
          columns={[
            { title: 'Topic', sortBy: ({ pattern }) => pattern, cell: ({ pattern }) => <code>{pattern}</code> },
            {
              title: 'Subscriber',
              sortBy: ({ agent }) => agent,
              cell: ({ agent, down }) => (
                <span class="inline-list">
                  <AgentLink name={agent} />
                  {down && <Badge tone="bad">Down</Badge>}
                </span>
              )
            },
            { title: 'Nodes, slowest first', cell: ({ peers }) => <NodeLinks mesh={mesh} peers={peers} limit={2} /> },
            { title: 'Rate', number: (row) => row.rate, format: rate },
            {
              title: 'Dropped',
              number: ({ dropped }) => dropped,
              format: (value) => <Count value={value} tone="bad" />
            },
            { title: 'Highest lag', number: ({ lag }) => lag, format: backlog },
            {
              title: 'Actions',
              kind: 'number',
              cell: ({ pattern }) => <a href={href('topics', { ...query, tail: pattern })}>Tail</a>
            }
          ]}
        />
      </Card>
      {queues.length > 0 && (
        <Card title="Queue groups">
          <Table
            rows={queues}
            keyOf={({ name }) => name}
            pageSize={5}
            empty={null}
            columns={[
              { title: 'Group', sortBy: ({ name }) => name, cell: ({ name }) => name },
              { title: 'Waiting for a member', number: (queue) => queue.backlog, format: backlog }
            ]}
          />
        </Card>
      )}
      <Positions mesh={mesh} query={query} />
      <Tail key={query.tail} pattern={query.tail} />
    </>
  )
}

/** One row for all instances of an agent, so that a large pool does not hide the other subscribers. */
function rowsOf({ pattern, subscribers }: TopicView) {
  const byLag = subscribers.toSorted((a, b) => b.lag - a.lag)
  return Array.from(
    Map.groupBy(byLag, ({ agent }) => agent),
    ([agent, instances]) => ({
      pattern,
      agent,
      peers: [...new Set(instances.map(({ peer }) => peer))],
      down: instances.every(({ down }) => down),
      lag: instances[0]!.lag,
      rate: sum(instances, (instance) => instance.rate),
      dropped: sum(instances, ({ dropped }) => dropped)
    })
  ).sort((a, b) => a.agent.localeCompare(b.agent))
}
