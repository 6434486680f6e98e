/** The frame of the page: navigation, the connection to the server, and the current view. */

import type { ComponentChildren, FunctionComponent } from 'preact'
import { useEffect, useErrorBoundary, useMemo, useRef } from 'preact/hooks'
import type { Failure } from '../api.ts'
import { call } from './client.ts'
import { Empty, Loading, Notice } from './components/basics.tsx'
import { ThemeSelect } from './components/theme-select.tsx'
import { type Polled, usePoll } from './hooks.ts'
import { clock, count, sentence } from './model/format.ts'
import type { JobTotals } from './model/jobs.ts'
import { Mesh } from './model/mesh.ts'
import { type Problem, problemsOf } from './model/problems.ts'
import { href, useRoute, type ViewName } from './route.ts'
import { Agents } from './views/agents.tsx'
import { DeadLetters } from './views/dead-letters.tsx'
import { Groups } from './views/groups.tsx'
import { Jobs } from './views/jobs.tsx'
import { Pipelines } from './views/pipelines.tsx'
import { Topics } from './views/topics.tsx'
import { Topology } from './views/topology.tsx'
import { Traces } from './views/traces.tsx'
import type { ViewProps } from './views/view.ts'

interface View {
  name: ViewName
  title: string
  Content: FunctionComponent<ViewProps>
  size?(mesh: Mesh): number
}

const VIEWS: View[] = [
  { name: 'topology', title: 'Topology', Content: Topology, size: ({ nodes }) => nodes.length },
  { name: 'agents', title: 'Agents', Content: Agents, size: ({ agents }) => agents.length },
  { name: 'topics', title: 'Topics', Content: Topics, size: ({ topics }) => topics.length },
  { name: 'pipelines', title: 'Pipelines', Content: Pipelines, size: ({ snapshot }) => snapshot.pipelines.length },
  { name: 'groups', title: 'Raft groups', Content: Groups, size: ({ snapshot }) => snapshot.groups.length },
  { name: 'dead-letters', title: 'Dead letters', Content: DeadLetters, size: ({ deadLetters }) => deadLetters },
  { name: 'traces', title: 'Traces', Content: Traces },
  { name: 'jobs', title: 'Jobs', Content: Jobs }
]

const POLL_MS = 1_000
const JOBS_POLL_MS = 5_000
const VIEWER = crypto.randomUUID()

export function App() {
  const { view: name, query } = useRoute()
  const { value: mesh, failure } = useMesh()
  const jobs = useJobTotals(mesh)
  const problems = useMemo(() => (mesh ? problemsOf(mesh, jobs) : []), [mesh, jobs])
  const view = VIEWS.find((each) => each.name === name)
  const page = `${name} ${query.name ?? ''} ${query.trace ?? ''} ${query.job ?? ''}`
  useShortcuts()
  useEffect(() => {
    document.title = `${view?.title ?? 'Not found'} · phoenix-mesh`
    scrollTo(0, 0)
  }, [page])
  return (
    <>
      <button type="button" class="skip" onClick={() => document.querySelector('main')!.focus()}>
        Skip to content
      </button>
      <Sidebar current={view} mesh={mesh} problems={problems} failure={failure} />
      <main tabIndex={-1}>
        {failure && (
          <Notice tone="bad" title="Disconnected">
            {sentence(failure.message)} {mesh && `This page shows the state at ${clock(mesh.snapshot.at)}.`} Retrying…
          </Notice>
        )}
        {!mesh && !failure && <Loading>Connecting to the mesh…</Loading>}
        {!view && <Empty title="There is no such view">Choose one in the navigation.</Empty>}
        {mesh && view && (
          <div class={failure ? 'view stale' : 'view'}>
            <ErrorBoundary key={page}>
              <view.Content mesh={mesh} problems={problems} jobs={jobs} query={query} />
            </ErrorBoundary>
          </div>
        )}
      </main>
    </>
  )
}

/** Polls, because a stream for each tab would use up the browser's six connections to the server. */
function useMesh(): Polled<Mesh> {
  const last = useRef<Mesh | undefined>(undefined)
  const polled = usePoll('mesh', POLL_MS, async (signal) => {
    const snapshot = await call('snapshot', { viewer: VIEWER, hidden: document.hidden }, { signal })
    last.current = new Mesh(snapshot, last.current)
    return last.current
  })
  useEffect(() => {
    addEventListener('pagehide', () => void call('leave', { viewer: VIEWER }, { keepalive: true }).catch(() => {}))
    document.addEventListener('visibilitychange', () => document.hidden || polled.refresh())
  }, [])
  return polled
}

/** Asks only if a node reports the jobs group, because a call without a control plane waits for its timeout. */
function useJobTotals(mesh: Mesh | undefined): JobTotals | undefined {
  const hasJobs = mesh?.snapshot.groups.some(({ name }) => name === 'control-plane/jobs')
  const { value, failure } = usePoll(`jobs ${hasJobs}`, JOBS_POLL_MS, async (signal) => {
    if (!hasJobs) return undefined
    const counts = await call('jobCounts', {}, { signal })
    return { counts, pauses: await call('pauses', {}, { signal }) }
  })
  return failure ? undefined : value
}

/** The digits open the views, and a slash focuses the view's filter. */
function useShortcuts(): void {
  useEffect(() => {
    addEventListener('keydown', (event) => {
      const isTyping = (event.target as Element).closest('input, textarea, select, dialog') !== null
      if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return
      const view = VIEWS[Number(event.key) - 1]
      if (view !== undefined) location.hash = href(view.name)
      if (event.key !== '/') return
      event.preventDefault()
      document.querySelector<HTMLElement>('main input[type=search]')?.focus()
    })
  }, [])
}

interface SidebarProps {
  current: View | undefined
  mesh: Mesh | undefined
  problems: Problem[]
  failure: Failure | undefined
}

function Sidebar({ current, mesh, problems, failure }: SidebarProps) {
  const [tone, connection] = failure ? ['bad', 'Disconnected'] : mesh ? ['good', 'Live'] : ['neutral', 'Connecting']
  return (
    <aside class="sidebar">
      <a class="brand" href={href('topology')}>
        <img src="icon.svg" alt="" width="22" height="22" /> phoenix-mesh
      </a>
      <nav aria-label="Views">
        {VIEWS.map((view, index) => {
          const worst = problems.find((problem) => problem.view === view.name)
          return (
            <a
              key={view.name}
              href={href(view.name)}
              aria-current={view === current ? 'page' : undefined}
              aria-keyshortcuts={`${index + 1}`}
              title={`${worst ? 'Needs attention. ' : ''}Shortcut: ${index + 1}`}
            >
              {view.title}
              {mesh && (view.size || worst) && (
                <span class={worst ? `size status ${worst.tone}` : 'size'}>{view.size && count(view.size(mesh))}</span>
              )}
            </a>
          )
        })}
      </nav>
      <footer>
        <span role="status" class={`status ${tone}`}>
          {connection}
        </span>
        <ThemeSelect />
        <a href="licenses.txt">Licenses</a>
      </footer>
    </aside>
  )
}

/** Keeps the navigation usable if a view throws. */
function ErrorBoundary({ children }: { children: ComponentChildren }) {
  const [error, retry] = useErrorBoundary()
  if (!error) return <>{children}</>
  return (
    <Notice tone="bad" title="This view failed">
      {String(error)}{' '}
      <button type="button" onClick={retry}>
        Try again
      </button>
    </Notice>
  )
}
