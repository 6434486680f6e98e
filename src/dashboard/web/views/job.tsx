/** The page of one replicated job. */

import { useState } from 'preact/hooks'
import type { AttemptError, JobAttempt } from '../../../jobs/types.ts'
import type { JobDetails, Preview } from '../../api.ts'
import { Card, Empty, Facts, Header, Loaded, Meter, Notice } from '../components/basics.tsx'
import { AgentLink, NodeLink, TraceLink } from '../components/links.tsx'
import { useCall } from '../hooks.ts'
import { count, duration, percent, previewText } from '../model/format.ts'
import { relative, shareOf } from '../model/jobs.ts'
import type { Mesh } from '../model/mesh.ts'
import { href } from '../route.ts'
import { JOB_POLL_MS, JobsFailure, StateBadge, useJobActions } from './job-parts.tsx'

export function JobPage({ mesh, agent, id }: { mesh: Mesh; agent: string; id: string }) {
  const polled = useCall('job', { agent, id }, JOB_POLL_MS)
  const actions = useJobActions(polled.refresh)
  return (
    <>
      <Header title={id} subtitle={`A replicated job for ${agent}`} back={{ href: href('jobs'), label: 'Jobs' }}>
        {polled.value && <StateBadge state={polled.value.state} />}
        {polled.value &&
          (polled.value.submittedAt > 0 || polled.value.finishedAt === undefined) &&
          actions.buttonFor(polled.value)}
      </Header>
      {polled.failure && <JobsFailure failure={polled.failure} isStale={polled.value !== undefined} />}
      <Loaded from={polled} isQuiet>
        {(job) =>
          job === null ? (
            <Card>
              <Empty title="There is no such job">It was never submitted, or its finished record has expired.</Empty>
            </Card>
          ) : (
            <Details mesh={mesh} job={job} />
          )
        }
      </Loaded>
      {actions.overlay}
    </>
  )
}

function Details({ mesh, job }: { mesh: Mesh; job: JobDetails }) {
  const { agent, id, state, error, progress, result, finishedAt } = job
  // The submission of an evicted job is unknown.
  const submittedAt = job.submittedAt || undefined
  const [showsData, setShowsData] = useState(false)
  const time = (at: number | undefined) =>
    at === undefined ? undefined : `${new Date(at).toLocaleString()}, ${relative(at, mesh.snapshot.at)}`
  const share = progress && shareOf(progress)
  return (
    <>
      {error && (
        <Notice tone={state === 'failed' ? 'bad' : 'warn'} title={error.code}>
          {state !== 'failed' && state !== 'succeeded' && 'The last attempt failed: '}
          {error.message}
        </Notice>
      )}
      <div class="columns top">
        <Card title="Record">
          <div class="padded">
            <Facts
              facts={{
                Agent: <AgentLink name={agent} />,
                Type: <code>{job.type}</code>,
                Attempts: submittedAt && count(job.attempts),
                Worker: job.worker && <NodeLink mesh={mesh} peer={job.worker} />,
                Submitted: time(submittedAt),
                Due: state === 'scheduled' ? time(job.dueAt) : undefined,
                Finished: time(finishedAt),
                'Total time': finishedAt && submittedAt && duration(finishedAt - submittedAt),
                Priority: job.priority,
                Key: job.key,
                Sender: submittedAt && <code>{job.source}</code>,
                Owner: mesh.node(job.owner) ? <NodeLink mesh={mesh} peer={job.owner} /> : job.owner,
                Trace: job.traceId && <TraceLink id={job.traceId} />
              }}
            />
          </div>
        </Card>
        <div class="view">
          {progress && (
            <Card
              title="Progress"
              actions={
                share !== undefined && (
                  <>
                    {percent(share)} <Meter share={share} />
                  </>
                )
              }
            >
              <Value of={progress} />
            </Card>
          )}
          {state === 'succeeded' && !error && (
            <Card title="Result">
              {result ? <Value of={result} /> : <Empty title="The handler returned no value" />}
            </Card>
          )}
          <Card
            title="Data"
            actions={
              <button type="button" aria-expanded={showsData} onClick={() => setShowsData(!showsData)}>
                {showsData ? 'Hide data' : 'Show data'}
              </button>
            }
          >
            {showsData ? <Data agent={agent} id={id} /> : <p class="padded muted">The data is loaded on request.</p>}
          </Card>
        </div>
      </div>
      {job.history?.toReversed().map((attempt) => (
        <Attempt key={`${attempt.attempt} ${attempt.worker}`} mesh={mesh} of={attempt} />
      ))}
    </>
  )
}

function Attempt({
  mesh,
  of: { attempt, outcome, worker, startedAt, endedAt, error }
}: {
  mesh: Mesh
  of: JobAttempt
}) {
  return (
    <Card title={`Attempt ${attempt}: ${outcome}`}>
      <div class="padded">
        <Facts
          facts={{
            Worker: <NodeLink mesh={mesh} peer={worker} />,
            Started: startedAt && new Date(startedAt).toLocaleString(),
            Ended: new Date(endedAt).toLocaleString(),
            Duration: startedAt && duration(endedAt - startedAt)
          }}
        />
        {error && <pre>{traceText(error)}</pre>}
      </div>
    </Card>
  )
}

function traceText({ code, message, stack = message, cause }: AttemptError): string {
  return `${code}: ${stack}${cause === undefined ? '' : `\nCaused by ${traceText(cause)}`}`
}

function Data({ agent, id }: { agent: string; id: string }) {
  const polled = useCall('jobData', { agent, id }, Number.POSITIVE_INFINITY)
  return <Loaded from={polled}>{(data) => (data ? <Value of={data} /> : <Empty title="The job has expired" />)}</Loaded>
}

function Value({ of }: { of: Preview }) {
  return (
    <div class="padded">
      <pre>{previewText(of)}</pre>
    </div>
  )
}
