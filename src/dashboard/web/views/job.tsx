/** The page of one replicated job. */

import { type ComponentChildren, Fragment } from 'preact'
import { useState } from 'preact/hooks'
import type { JobAttempt } from '../../../jobs/types.ts'
import type { JobDetails } from '../../api.ts'
import { Card, Empty, Facts, Header, Loaded, Meter, Notice } from '../components/basics.tsx'
import { AgentLink, NodeLink, TraceLink } from '../components/links.tsx'
import { useCall } from '../hooks.ts'
import { count, duration, percent } from '../model/format.ts'
import { actionOn, gapText, outcomeOf, relative, shareOf, traceText } from '../model/jobs.ts'
import { limitName } from '../model/limits.ts'
import type { Mesh } from '../model/mesh.ts'
import { href } from '../route.ts'
import { type JobActions, useJobActions } from './job-actions.tsx'
import { TenantLink, Usage } from './job-limits.tsx'
import { Data, JOB_POLL_MS, JobLink, JobsFailure, SLOW_POLL_MS, StateBadge, Value } from './job-parts.tsx'
import { Timeline } from './job-timeline.tsx'
import { Unread } from './job-unread.tsx'
import { UndoNotice, Waits } from './job-waits.tsx'

type DetailsProps = { mesh: Mesh; job: JobDetails; actions: JobActions; children: ComponentChildren }
type JobPageProps = { mesh: Mesh; agent: string; id: string; search: string | undefined }

const DISCARD = { confirm: 'Discard steps and retry', isDangerous: true, children: 'Every step will run again.' }

export function JobPage({ mesh, agent, id, search }: JobPageProps) {
  const actions = useJobActions()
  const polled = useCall('job', { agent, id }, JOB_POLL_MS, actions.revision)
  const job = polled.value
  // A job that has just ended shows its last steps at once.
  const timeline = useCall('jobTimeline', { agent, id }, SLOW_POLL_MS, (job?.finishedAt ?? 0) + actions.revision)
  const hasSteps = timeline.value && timeline.value.steps.length + timeline.value.children.jobs.length > 0
  // A finished child may have unfinished children of its own, which the timeline does not show.
  const isFinishedParent =
    job && job.undo?.state !== 'running' && actionOn(job) !== 'cancel' && timeline.value?.children.jobs[0] !== undefined
  const restart = () => actions.ask(DISCARD, () => actions.perform('retry', [job!], true))
  return (
    <>
      <Header title={id} subtitle={`A replicated job for ${agent}`} back={{ href: href('jobs'), label: 'Jobs' }}>
        {job && <StateBadge {...job} />}
        {job && (job.submittedAt > 0 || job.finishedAt === undefined) && actions.buttonFor(job)}
        {job && hasSteps && actionOn(job) === 'retry' && actions.button('Retry without steps', '', restart)}
        {isFinishedParent && actions.button('Cancel descendants', '', () => actions.cancelDescendants(job))}
      </Header>
      {polled.failure && <JobsFailure failure={polled.failure} isStale={polled.value !== undefined} />}
      <Loaded from={polled} isQuiet>
        {(job) =>
          job === null ? (
            <Card>
              <Empty title="There is no such job">It was never submitted, or its finished record has expired.</Empty>
            </Card>
          ) : (
            <Details mesh={mesh} job={job} actions={actions}>
              <Timeline job={job} polled={timeline} now={mesh.snapshot.at} search={search} />
              {timeline.value?.unread && <Unread mesh={mesh} job={job} unread={timeline.value.unread} />}
            </Details>
          )
        }
      </Loaded>
      {actions.overlay}
    </>
  )
}

function Details({ mesh, job, actions, children }: DetailsProps) {
  const { agent, id, state, error, progress, result, finishedAt, dueAt, waitReason, waitingFor, history = [] } = job
  // The submission of an evicted job is unknown.
  const submittedAt = job.submittedAt || undefined
  const [showsData, setShowsData] = useState(false)
  const time = (at: number | undefined) =>
    at === undefined ? undefined : `${new Date(at).toLocaleString()}, ${relative(at, mesh.snapshot.at)}`
  const share = progress && shareOf(progress)
  const failedAttempt =
    waitingFor || history.at(-1)?.outcome === 'postponed' ? 'An earlier attempt' : 'The last attempt'
  return (
    <>
      {waitReason && (
        <Notice tone={error || job.poolFailing ? 'warn' : 'neutral'} title="Why the job waits">
          {waitReason} {dueAt !== undefined && `The next attempt is due at ${time(dueAt)}.`}
        </Notice>
      )}
      {job.limitedBy && (
        <Notice tone="neutral" title="Held by a limit">
          The job waits for room under <a href={href('jobs', { agent })}>{limitName(job.limitedBy)}</a>.
        </Notice>
      )}
      {error && (
        <Notice tone={state === 'failed' ? 'bad' : 'warn'} title={error.code}>
          {state !== 'failed' && state !== 'succeeded' && `${failedAttempt} failed: `}
          {error.message}
          {error.child && (
            <div>
              Caused by the child <JobLink {...error.child} /> of the agent {error.child.agent}.
            </div>
          )}
        </Notice>
      )}
      {job.unreachedSteps && (
        <Notice tone="warn" title="Unreached steps">
          The successful attempt did not use these stored steps: {job.unreachedSteps.join(', ')}. Its code has changed,
          or it took another path.
        </Notice>
      )}
      {job.undo && <UndoNotice {...job.undo} />}
      {waitingFor && (
        <Waits key={id} job={job} waitingFor={waitingFor} until={time(waitingFor.until)} actions={actions} />
      )}
      <div class="columns top">
        <Card title="Record">
          <div class="padded">
            <Facts
              facts={{
                Agent: <AgentLink name={agent} />,
                Type: <code>{job.type}</code>,
                Tenant: job.tenant && <TenantLink agent={agent} tenant={job.tenant} />,
                Paused: job.paused && <a href={href('jobs', { agent })}>until its queue is resumed</a>,
                Parent: job.parent && <JobLink {...job.parent} />,
                Attempts: submittedAt && count(job.attempts),
                Worker: job.worker && <NodeLink mesh={mesh} peer={job.worker} />,
                Submitted: time(submittedAt),
                Due: state === 'scheduled' && !waitingFor ? time(dueAt) : undefined,
                'Unread notifications': job.unreadNotifications && count(job.unreadNotifications),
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
          <Usage job={job} />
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
            {showsData ? <Data of={{ agent, id }} /> : <p class="padded muted">The data is loaded on request.</p>}
          </Card>
        </div>
      </div>
      {children}
      <History mesh={mesh} attempts={history} />
    </>
  )
}

/** The newest attempt comes first. */
function History({ mesh, attempts }: { mesh: Mesh; attempts: readonly JobAttempt[] }) {
  const entries = attempts.map((attempt, i) => {
    const gap = gapText(attempts[i - 1], attempt)
    return (
      <Fragment key={`${attempt.attempt} ${attempt.worker}`}>
        <Attempt mesh={mesh} of={attempt} />
        {gap && <p class="muted">{gap}</p>}
      </Fragment>
    )
  })
  return <>{entries.reverse()}</>
}

function Attempt({ mesh, of }: { mesh: Mesh; of: JobAttempt }) {
  const { attempt, worker, startedAt, endedAt, error, step } = of
  return (
    <Card title={`Attempt ${attempt}: ${outcomeOf(of)}`}>
      <div class="padded">
        <Facts
          facts={{
            Worker: <NodeLink mesh={mesh} peer={worker} />,
            Step: step && <code>{step}</code>,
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
