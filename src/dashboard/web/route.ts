/** The state of a view is in the URL fragment, such as `#/agents?name=worker`, so every view can be linked. */

import { useEffect, useState } from 'preact/hooks'
import type { Query, ViewName } from './model/views.ts'

export type { Query, ViewName }

export interface Route {
  view: string
  query: Query
}

export function href(view: ViewName, query: Query = {}): string {
  const search = new URLSearchParams(Object.entries(query).filter((entry): entry is [string, string] => !!entry[1]))
  return `#/${view}${search.size > 0 ? `?${search}` : ''}`
}

function currentRoute(): Route {
  const [, view, search] = /^#?\/?([^?]*)(.*)$/.exec(location.hash)!
  return { view: view || 'topology', query: Object.fromEntries(new URLSearchParams(search)) }
}

/** Changes parameters of the current view without adding an entry to the browser's history. */
export function updateQuery(changes: Query): void {
  const { view, query } = currentRoute()
  history.replaceState(null, '', href(view as ViewName, { ...query, ...changes }))
  dispatchEvent(new HashChangeEvent('hashchange'))
}

export function useRoute(): Route {
  const [route, setRoute] = useState(currentRoute)
  useEffect(() => {
    const update = () => setRoute(currentRoute())
    addEventListener('hashchange', update)
    return () => removeEventListener('hashchange', update)
  }, [])
  return route
}
