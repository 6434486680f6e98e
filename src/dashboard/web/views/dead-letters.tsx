/** The dead letters of all nodes, with replay and drop. */

import { useState } from 'preact/hooks'
import type { DeadLetterReport } from '../../../../protocols/monitoring/messages.ts'
import { call } from '../client.ts'
import { Badge, Card, Empty, Filter, Header, Loaded, Notice } from '../components/basics.tsx'
import { BatchToast, useBatch } from '../components/batch.tsx'
import { Confirmation } from '../components/confirmation.tsx'
import { AgentLink, NodeLink, TraceLink, Unreachable } from '../components/links.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useCall, useHold } from '../hooks.ts'
import { age, count, matches, plural, shorten } from '../model/format.ts'
import type { Mesh } from '../model/mesh.ts'
import { href } from '../route.ts'
import type { ViewProps } from './view.ts'

/** Listing asks every node, so it is repeated less often than the snapshot. */
const POLL_MS = 5_000
const VERBS = { replay: 'Replay', drop: 'Drop' }

const RESULTS = {
  delivered: { text: 'delivered', isDone: true },
  pending: { text: 'sent again and still pending', isDone: false },
  dropped: { text: 'dropped', isDone: true }
}

type Action = keyof typeof VERBS
type Letters = readonly DeadLetterReport[]

export function DeadLetters({ mesh, query }: ViewProps) {
  const page = useCall('deadLetters', { agent: query.agent, peer: query.node }, POLL_MS)
  const batch = useBatch(page.refresh)
  const { isBusy } = batch
  const perform = (action: Action, letters: Letters) =>
    batch.run('message', action, letters.toReversed(), async ({ peer, id }) => {
      return RESULTS[(await call(action, { peer, id })) ?? 'dropped']
    })
  const [question, setQuestion] = useState<{ action: Action; letters: Letters }>()
  const matching = (page.value?.letters ?? []).filter(({ id, agent, type, code, reason }) =>
    matches(query.filter, id, agent, type, code, reason)
  )
  const { held, handlers } = useHold(new Set(matching.map(keyOf)))
  const unmoved = matching.filter((letter) => held?.has(keyOf(letter)))
  const letters = unmoved.length > 0 ? unmoved : matching
  const actions = (letter: DeadLetterReport) => (
    <span class="actions">
      <TraceLink id={letter.traceId} />
      <button type="button" disabled={isBusy} onClick={() => perform('replay', [letter])}>
        Replay
      </button>
      <button type="button" disabled={isBusy} onClick={() => setQuestion({ action: 'drop', letters: [letter] })}>
        Drop
      </button>
    </span>
  )
  const scope = [query.agent && `to ${query.agent}`, query.node && `on ${mesh.nameOf(query.node)}`].filter(Boolean)
  return (
    <>
      <Header
        title={['Dead letters', ...scope].join(' ')}
        subtitle="Messages that failed permanently. Their data stays on the sender's node or in the control plane."
        {...(scope.length > 0 && { back: { href: href('dead-letters'), label: 'All dead letters' } })}
      >
        {matching.length > letters.length && <Badge>{count(matching.length - letters.length)} new</Badge>}
        {letters.length > 1 &&
          (['replay', 'drop'] as const).map((action) => (
            <button key={action} type="button" disabled={isBusy} onClick={() => setQuestion({ action, letters })}>
              {VERBS[action]} all {count(letters.length)}
            </button>
          ))}
        <Filter label="Filter by agent, cause or ID" value={query.filter} />
      </Header>
      <Loaded from={page}>
        {({ letters: { length }, total, unreachable }) => (
          <>
            <Unreachable mesh={mesh} peers={unreachable} subject="dead letters" />
            {total > length && (
              <Notice tone="neutral">
                Only the newest {count(length)} of {count(total)} are loaded. Open an agent or node to see its own.
              </Notice>
            )}
            <div {...handlers}>
              <Card>
                <Table
                  rows={letters}
                  keyOf={keyOf}
                  empty={<Empty title={query.filter ? 'No dead letter matches the filter' : 'No dead letters'} />}
                  columns={[...columnsOf(mesh), { title: 'Actions', kind: 'number', cell: actions }]}
                />
              </Card>
            </div>
          </>
        )}
      </Loaded>
      <BatchToast batch={batch} />
      {question && (
        <Question
          {...question}
          onClose={(isConfirmed) => {
            setQuestion(undefined)
            if (isConfirmed) void perform(question.action, question.letters)
          }}
        />
      )}
    </>
  )
}

function keyOf({ peer, id }: DeadLetterReport): string {
  return peer + id
}

function columnsOf(mesh: Mesh): Column<DeadLetterReport>[] {
  return [
    {
      title: 'Failed',
      sortBy: ({ at }) => -at,
      cell: ({ at }) => <span title={new Date(at).toLocaleString()}>{age(mesh.snapshot.at - at)} ago</span>
    },
    {
      title: 'To',
      sortBy: ({ agent }) => agent,
      cell: ({ agent, type, pipeline, queue }) => (
        <>
          {queue ? `Queue group ${queue.name}` : <AgentLink name={agent} />}
          <small>
            {pipeline ? `${pipeline.id}, stage ${pipeline.stage}, item ${pipeline.sequence}` : (queue?.topic ?? type)}
          </small>
        </>
      )
    },
    {
      title: 'From',
      sortBy: ({ peer }) => mesh.nameOf(peer),
      cell: ({ peer, source }) => (
        <>
          <NodeLink mesh={mesh} peer={peer} />
          <small title={source}>{source.replace(/^phoenix:\/\/\w+\//, '')}</small>
        </>
      )
    },
    {
      title: 'Cause',
      kind: 'wrap',
      sortBy: ({ code }) => code,
      cell: ({ code, reason, id }) => (
        <>
          <Badge tone="bad">{code}</Badge> {reason}
          <small>Message {id}</small>
        </>
      )
    },
    { title: 'Attempts', number: ({ attempts }) => attempts }
  ]
}

interface QuestionProps {
  action: Action
  letters: Letters
  onClose(isConfirmed: boolean): void
}

function Question({ action, letters, onClose }: QuestionProps) {
  const agents = shorten([...new Set(letters.map(({ agent }) => agent))].join(', '), 200)
  return (
    <Confirmation
      title={`${VERBS[action]} ${plural(letters.length, 'dead letter')}?`}
      confirm={action === 'drop' ? 'Drop permanently' : 'Send again'}
      isDangerous={action === 'drop'}
      onClose={onClose}
    >
      {letters.length === 1 ? `The message ${letters[0]!.id}` : 'The messages'} to <strong>{agents}</strong> will be{' '}
      {action === 'drop' ? 'deleted. This cannot be undone.' : 'sent again, oldest first.'}
    </Confirmation>
  )
}
