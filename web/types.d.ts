// Types for the JSDoc comments of the dashboard's scripts. tests/tidy/lint.py checks them; the node does not serve this file.
// Replies of the node list only the fields that the dashboard reads.

// ---- GET /status ----

export interface DiskSpace { disk_free: number; disk_total: number; disk_full: boolean }

export interface Load extends DiskSpace {
  commands_per_second: number; p50_us: number; p99_us: number; store_bytes: number; memory_bytes?: number;
}

export interface ReportedMember {
  name: string; version: string; zone: string; weight?: number;
  peer: string; resp: string; http: string; tls_resp?: string; tls_http?: string;
  state: string; state_seconds: number | null; reachable: boolean; leaving?: boolean; repair_in_seconds: number | null;
  leads: number; copies: { whole: number; missing: number }; load?: Load;
}

export interface Member extends ReportedMember { index: number; up: boolean }

export interface Replica { name: string; role: 'voter' | 'learner'; match: number; local: boolean; faulty?: boolean }

export interface KeyRange {
  id: number; leader: string | null; term: number; committed: number; replicas: Replica[]; bytes?: number; catching_up?: number;
  used?: boolean;
}

interface Progress { bytes_done: number; bytes_left: number; paused: boolean }
export interface Move extends Progress { range: number; from: string | null; to: string; rate: number; repair: boolean }
export interface Regrouping extends Progress { bucket: string; state: string; reason?: string }

export interface Bucket {
  name: string; mode: string; layout?: string; together?: boolean; range?: number; replicas: number; hints?: number;
  keys: number; reads_per_second: number; writes_per_second: number; errors_per_second: number;
}

export interface Status {
  node: string; cluster_id: string; version: string; uptime_seconds: number; io: string; log_io: string;
  verdict: { state: string; why: string; advice: string | null; notes: string[] };
  members: ReportedMember[]; ranges: KeyRange[]; meta: KeyRange; buckets: Bucket[]; moves: Move[]; regroupings?: Regrouping[];
  moves_total: { copies: number; bytes_left: number; rate: number; eta_seconds: number | null };
  move_settings: { paused: boolean; default: boolean; limit: number };
  keys: number; cluster_keys: number | null; log_sync_p99_us: number;
  last_backup_ms: number | null; oldest_backup_ms: number | null; backup_restorable_age_ms?: number;
  connections: { resp: number; http: number };
  wal: { last: number; durable: number; bytes: number; full: boolean };
  checkpoint: { lag: number; completed: number; last_seconds: number; running: boolean };
  memory: { memtable: number; sealed: number; rss: number; limit: number };
  store: { file_bytes: number };
  disk: { free: number; total: number; full: boolean };
  health: { damaged: number };
}

// ---- GET /history and /activity ----

export interface Sample {
  at_ms: number; state: string; commands_per_second: number | null; p99_us: number | null; move_bytes_per_second: number;
  members: Record<string, Pick<Load, 'disk_free' | 'memory_bytes'>>;
}

export interface LogEvent { at_ms: number; level: string; text: string }
export interface Hour { now_ms: number; step_seconds: number; samples: Sample[]; events: LogEvent[] }

export interface Rates { per_second: number; writes_per_second: number }

export interface Activity {
  node: string; slow_threshold_us: number | null; commands: { name: string; max_us: number }[];
  slow: { at_ms: number; duration_us: number; command: string; name: string; address: string }[] | null;
  keys: (Entry & Rates & { bucket: string })[] | null;
  clients: (Rates & { protocol: string; address: string; user: string; name: string })[] | null;
}

// ---- keys, values and jobs ----

export interface Entry { key?: string; key_base64?: string }
export interface KeyPage { entries: Entry[]; cursor: string | null }
export type Job = [id: string, name: string, state: string];

export type Word = Uint8Array | string | number;
export type Command = Word[];
export type Reply = any; // each command has its own shape; resp.js lists the parts
export interface Place { bucket: string; key: Uint8Array }

// The keys that a search has found so far. `starts` has the first index of each page up to the shown one.
export interface Listing { bucket: string; options: Word[]; keys: Uint8Array[]; cursor: string | null; starts: number[] }
// `from` is what the user has typed as the start. `positions` has the `next` of each earlier page.
export interface OpenKey extends Place { from: string; positions: Reply[] }
export interface Page { from: string; position: Reply; length: number | null }

export interface Field { label: string; value?: Reply; rows?: number; isText?: boolean; options?: [value: string, name: string][] }
export interface Form {
  title: string; text?: Child; fields?: Field[]; action: string; isDangerous?: boolean; submit?(values: Uint8Array[]): unknown;
}

export type Expectation = [Command, Reply];
// The writes run only while each command of `expects` has its reply. `conflict` says what it means if one has not.
export interface Edit { expects: Expectation[]; conflict?: string; writes(isAtomic: boolean): Command[] | Promise<Command[]> }
export interface Action { name: string; subject?: string; fields?: Field[]; isDangerous?: boolean; edit(values: Uint8Array[]): Edit }
export interface Row { cells: Reply[]; actions?: Action[]; leadsTo?: string }

// One page of a value: rows, or a text.
export interface View {
  columns?: string[]; rows?: Row[]; text?: string; isDump?: boolean; next?: Reply; isWhole?: boolean;
  length?: number; size?: string; note?: string; trouble?: string; actions?: Action[];
}

// A type of value. `length` is the command that counts its `unit`, `start` the label of Page.from, and `fields` describe an element.
export interface Kind {
  name: string; unit?: string; length?: string; start: string; fields: Field[];
  read(place: Place, page: Page): Promise<View>;
  create(key: Uint8Array, values: Uint8Array[]): Command;
  add?(key: Uint8Array, values: Uint8Array[]): Edit;
}

// ---- GET /directory/BUCKET/KEY ----

export interface Vertex { group: number; machine: string | null; role: string; link: number; answered: boolean; waiting: number }
export interface Hop { at_ms: number; by: number; from: number; to: number }

export interface Directory {
  protocol: string; policy: string; tree: string; state: string; epoch: number; ttl_ms: number; owner: string | null;
  queue: (string | null)[]; missing: (string | null)[]; repairs: number; repairing: boolean; vertices: Vertex[];
  history: { requests: Hop[]; owners: { at_ms: number; group: number; epoch: number }[]; moves: Omit<Hop, 'by'>[] };
}

export interface Step { kind: string; at: number; to: number; from?: number; by?: number; epoch?: number; way?: Step[] }
export interface QueuedVertex extends Vertex { places: number[] }
export interface Picture { owner: number | null; way: Step[]; vertices: QueuedVertex[] }

export interface ScenarioCommand { name: 'new' | 'get' | 'release' | 'wait' | 'sleep' | 'kill'; line: string; key?: string; node?: string; ms: number }
export interface ScenarioPage { bucket: string; say(text: string): void; look(key: string): void; member(name: string): Member | undefined; node(): string }

// ---- the page ----

export type Child = Node | string | null | undefined | Child[];
export type Attributes = Record<string, string | number | boolean | null | undefined>;
export interface Axis { gap: number; share(at_ms: number): number }
export interface Point { x: number; y: number }
export interface VertexShapes { node: SVGElement; link?: SVGElement; shaft: SVGElement; head: SVGElement; turn: number }
export interface RangeLink { node: SVGElement; bar: SVGElement; drawn: string | null; range?: KeyRange; height?: number | null; marked?: boolean }

// The type of the element of index.html that has this id.
export type ElementOf<Id> =
  Id extends 'key-pattern' | `search-${'query' | 'options'}` | `own-${'key' | 'step' | 'hold' | 'wait' | 'trace'}` ? HTMLInputElement :
  Id extends `${'key' | 'search'}-${'back' | 'next'}` | 'search-run' | `own-${'back' | 'forward' | 'now' | 'ask' | 'release'}` ? HTMLButtonElement :
  Id extends `${string}-bucket` | 'key-type' | 'search-index' ? HTMLSelectElement :
  Id extends 'own-lines' | 'prompt-input' ? HTMLTextAreaElement :
  Id extends 'ring' | 'tree' ? SVGSVGElement : HTMLElement;
