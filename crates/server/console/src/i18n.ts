// All user-visible text, in English and Chinese. A missing translation is a type error. `{name}` is a placeholder.

import { computed, signal } from "@preact/signals";

import { savePreference, loadPreference } from "./preferences.ts";

const MESSAGES = {
  // Common
  configurations: ["Configurations", "配置"],
  services: ["Services", "服务"],
  cluster: ["Cluster", "集群"],
  namespaces: ["Namespaces", "命名空间"],
  namespace: ["Namespace", "命名空间"],
  access: ["Access", "权限"],
  search: ["Search", "搜索"],
  cancel: ["Cancel", "取消"],
  close: ["Close", "关闭"],
  remove: ["Delete", "删除"],
  save: ["Save", "保存"],
  create: ["Create", "创建"],
  edit: ["Edit", "编辑"],
  retry: ["Try again", "重试"],
  reload: ["Reload", "重新加载"],
  loading: ["Loading", "加载中"],
  name: ["Name", "名称"],
  description: ["Description", "描述"],
  group: ["Group", "分组"],
  state: ["State", "状态"],
  actions: ["Actions", "操作"],
  address: ["Address", "地址"],
  application: ["Application", "应用"],
  noResponse: ["The server does not answer.", "服务器没有响应。"],
  forbidden: ["Your user may not do this.", "当前用户没有此权限。"],
  forbiddenAdmin: ["Only administrators may do this.", "仅管理员可执行此操作。"],
  lacks: [
    "Your user may not do this: it has no right to {action} {resource}.",
    "当前用户没有此权限：无权{action} {resource}。",
  ],
  noPermissions: [
    "Your user has no rights here yet: an administrator can give it a role.",
    "当前用户尚无任何权限：请联系管理员分配角色。",
  ],
  localhostOnly: [
    "Nobody has to log in to this cluster, so this is for who is on a node's own machine. To do it from here, let rights count: quorate auth enforce.",
    "此集群无需登录，因此该操作只能在节点本机上进行。若要从其他机器操作，请启用权限控制：quorate auth enforce。",
  ],
  newerConsole: [
    "This server has another release of the console. Drafts are kept when you reload.",
    "服务器上的控制台版本已更新。重新加载后草稿会保留。",
  ],
  pageNotFound: ["There is no such page.", "页面不存在。"],
  language: ["中文", "EN"],
  toDark: ["Dark colours", "深色外观"],
  toLight: ["Light colours", "浅色外观"],
  menu: ["Menu", "菜单"],
  skip: ["Skip to the content", "跳到内容"],

  changes: ["Changes", "变更"],
  dataId: ["Data id", "Data ID"],
  node: ["Node", "节点"],
  by: ["By", "操作人"],
  more: ["More", "更多"],
  pickAll: ["All", "全选"],
  picked: ["{n} selected", "已选 {n} 项"],
  clearPicked: ["Select none", "取消选择"],
  firstOnes: ["The first {n} are shown.", "仅显示前 {n} 项。"],
  undone: ["It is as it was before.", "已恢复原状。"],

  // Login
  logIn: ["Log in", "登录"],
  logOut: ["Log out", "退出登录"],
  leavesDrafts: ["Drafts that are discarded with it: {n}", "将丢弃的草稿：{n}"],
  myPermissions: ["What may I do?", "我的权限"],
  user: ["User", "用户名"],
  password: ["Password", "密码"],
  loginEnded: ["Your login has ended. Log in again to go on where you were.", "登录已过期。重新登录后可从原处继续。"],
  wrongLogin: ["User or password is wrong.", "用户名或密码错误。"],
  logInAt: ["Log in with {name}", "使用 {name} 登录"],
  orPassword: ["or", "或"],
  loggingIn: ["Logging in…", "正在登录…"],
  loginDenied: ["You were not let in: {why}", "未能登录：{why}"],
  begunElsewhere: [
    "This login was not begun in this tab. Log in again.",
    "此次登录不是在本标签页中发起的。请重新登录。",
  ],
  otherUser: ["Somebody else has logged in meanwhile: this was not done.", "已有其他用户登录：操作未执行。"],
  changePassword: ["Change password", "修改密码"],
  newPassword: ["New password", "新密码"],
  repeatPassword: ["New password once more", "再次输入新密码"],
  passwordsDiffer: ["The two are not the same.", "两次输入不一致。"],
  passwordChanged: ["The password is changed.", "密码已修改。"],

  // Config list
  findName: ["Data id or group", "Data ID 或分组"],
  tag: ["Tag", "标签"],
  changedAt: ["Changed", "修改时间"],
  gray: ["Gray release", "灰度发布"],
  searchContents: ["Look in contents", "在内容中搜索"],
  newConfiguration: ["New configuration", "新建配置"],
  justNow: ["just now", "刚刚"],
  count: ["{n} in all", "共 {n} 项"],
  format: ["Format", "格式"],
  tags: ["Tags", "标签"],
  noConfigurations: ["No configurations here yet.", "这里还没有配置。"],
  nothingFound: ["Nothing fits.", "没有匹配项。"],
  clearFilter: ["Clear the filter", "清除筛选"],
  draft: ["Draft", "草稿"],

  // Bulk actions
  import: ["Import", "导入"],
  export: ["Export", "导出"],
  copy: ["Copy", "复制"],
  copyTo: ["Copy to…", "复制到…"],
  removeMany: ["Delete {n} configurations?", "删除 {n} 个配置？"],
  removedMany: ["{n} configurations are deleted.", "已删除 {n} 个配置。"],
  importInto: ["Import into {name}", "导入到 {name}"],
  archive: ["ZIP archive of configurations", "配置的 ZIP 归档"],
  noArchive: ["There are no configurations in it.", "其中没有配置。"],
  replaceThere: ["Replace those that are there already", "覆盖已存在的配置"],
  imported: ["Imported: {n}. Left as they were: {kept}.", "已导入 {n} 个，保持不变 {kept} 个。"],
  isNew: ["new", "新增"],
  isSame: ["the same", "相同"],
  importDetail: [
    "New: {n}. Replaced: {replaced}. Left as they are: {kept}.",
    "新增 {n} 个，替换 {replaced} 个，保持不变 {kept} 个。",
  ],

  // Namespace comparison
  compare: ["Compare namespaces", "比较命名空间"],
  compareShort: ["Compare", "比较"],
  copyFrom: ["From", "来源"],
  copyInto: ["To", "目标"],
  swap: ["Swap", "交换"],
  differs: ["differs", "不同"],
  onlyThere: ["only in the other", "仅在目标中"],
  chooseOther: ["Choose another namespace to compare with.", "请选择另一个命名空间进行比较。"],
  noDifference: ["There is no difference.", "没有差异。"],
  differing: ["{n} differ", "{n} 项不同"],
  onlyPicked: ["Only what was selected: {n}.", "仅所选的 {n} 项。"],
  compareAll: ["Compare all", "比较全部"],
  copyMany: ["Copy {n} to {name}", "复制 {n} 项到 {name}"],
  copyDetail: ["New there: {n}. Replaced there: {replaced}.", "新增 {n} 项，替换 {replaced} 项。"],
  copied: ["Copied to {name}: {n}.", "已复制 {n} 项到 {name}。"],
  changedMeanwhile: [
    "Somebody has changed one of them meanwhile. Nothing was done: look at it again.",
    "其中有配置已被他人修改。未执行任何操作，请重新查看。",
  ],

  // Drafts and changes
  drafts: ["Your drafts", "你的草稿"],
  reviewMany: ["Review and publish all {n}", "检查并发布全部 {n} 项"],
  publishMany: ["Publish all {n}", "全部发布（{n}）"],
  publishedMany: ["Published: {n}.", "已发布 {n} 项。"],
  allOrNone: ["All are published, or none.", "全部发布，或全部不发布。"],
  oneChanged: [
    "Somebody has changed {name} meanwhile. Nothing was published: look at it again.",
    "{name} 已被他人修改。未发布任何内容，请重新查看。",
  ],
  leaveDraft: ["Leave your draft of {name}?", "离开 {name} 的草稿？"],
  leaveDetail: [
    "It is not published. It is kept in this tab, and found again under Changes.",
    "草稿尚未发布，会保留在此标签页中，可在“变更”中找到。",
  ],
  goTo: ["Go to {name}", "前往 {name}"],
  draftKept: ["Your draft of {name} is kept, and not published.", "{name} 的草稿已保留，尚未发布。"],
  discardDetail: ["What was written in it is lost.", "其中的修改将丢失。"],
  allNamespaces: ["All namespaces", "所有命名空间"],
  onlyRemoved: ["Only what is deleted", "仅已删除"],
  undoQuestion: ["Undo the change of {name}?", "撤销对 {name} 的更改？"],
  undoOthers: ["Undo all that was changed together with it", "撤销一起更改的所有配置"],
  hasGray: ["There is a version for some clients already: end it first", "已有灰度发布，请先结束它"],
  writtenSince: [
    "It has been changed since. Its history has each version.",
    "此后又有新的更改。可在历史中查看各个版本。",
  ],
  by_import: ["import", "导入"],
  by_clone: ["copy", "复制"],
  by_rollback: ["undone", "回滚"],
  today: ["Today", "今天"],
  yesterday: ["Yesterday", "昨天"],

  // Config details
  content: ["Content", "内容"],
  history: ["History", "历史"],
  clients: ["Clients", "客户端"],
  publishedBy: ["Published {when} by {who}", "{who} {when}发布"],
  publishedAt: ["Published {when}", "{when}发布"],
  review: ["Review and publish", "检查并发布"],
  publish: ["Publish", "发布"],
  discard: ["Discard draft", "丢弃草稿"],
  takeTheirs: ["Take theirs", "采用对方版本"],
  whatChanges: ["What changes", "变更内容"],
  live: ["Live", "线上版本"],
  yours: ["Yours", "你的版本"],
  clientsToNotify: ["Clients that will be told: {n}", "将通知的客户端：{n}"],
  lineEnds: ["Line ends", "换行符"],
  mixed: ["mixed", "混合"],
  mistake: ["Line {n}: {why}", "第 {n} 行：{why}"],
  mayOnlyRead: ["Your user may read this, and not change it.", "当前用户只能查看，不能修改。"],
  someFirst: ["For some clients first", "先发布给部分客户端"],
  grayFor: ["Clients that have another version: {n} ({who})", "使用另一版本的客户端：{n}（{who}）"],
  difference: ["Difference", "差异"],
  extend: ["Give it to all", "发布给全部"],
  extendDetail: ["All clients are given what some have already.", "所有客户端将获得部分客户端已有的版本。"],
  endGray: ["End it", "结束灰度"],
  endDetail: ["These clients are given what all others have.", "这些客户端将恢复为线上版本。"],
  changedSince: ["somebody has published since this draft was begun", "草稿开始后已有人发布"],
  conflict: [
    "{who} published another version {when}. Nothing of it is overwritten: take over what you need, then publish.",
    "{who} {when}发布了另一版本。对方的修改没有被覆盖：请合并所需内容后再发布。",
  ],
  conflictRemoved: [
    "Somebody has deleted this configuration meanwhile. Publishing creates it anew.",
    "此配置已被他人删除。发布将重新创建。",
  ],
  somebody: ["Somebody", "有人"],
  published: ["Published.", "已发布。"],
  haveIt: ["{n} of {all} clients have it.", "{all} 个客户端中已有 {n} 个更新。"],
  undo: ["Undo", "撤销"],
  notThere: ["This configuration does not exist.", "此配置不存在。"],
  duplicate: ["Duplicate", "另存为"],
  seeHistory: ["See its history", "查看历史"],
  removeQuestion: ["Delete {name}?", "删除 {name}？"],
  removeDetail: ["Its history stays, and any version can be restored.", "历史会保留，可恢复任意版本。"],
  removeManyDetail: ["Their history stays, and any version can be restored.", "历史会保留，可恢复任意版本。"],
  notRemoved: [
    "Somebody has changed or deleted it meanwhile. Nothing was deleted: look at it again.",
    "此配置已被他人修改或删除。未执行删除，请重新查看。",
  ],
  removed: ["{name} is deleted.", "{name} 已删除。"],
  exists: ["There is one of this name already.", "同名配置已存在。"],
  openIt: ["Open it", "打开"],
  editorLabel: ["Content of {name}", "{name} 的内容"],
  tagsHint: ["separated by commas", "用逗号分隔"],

  // History
  now: ["live now", "当前版本"],
  made: ["Created", "创建"],
  changed: ["Changed", "修改"],
  deleted: ["Deleted", "删除"],
  earlier: ["Before that", "更早的版本"],
  comparedWith: ["Compared with", "比较对象"],
  theOneBefore: ["the version before", "前一版本"],
  whatIsLive: ["what is live", "线上版本"],
  before: ["Before", "变更前"],
  otherVersion: ["The other version", "另一版本"],
  thisVersion: ["This version", "此版本"],
  afterUndo: ["After undoing", "撤销后"],
  restore: ["Restore", "恢复"],
  older: ["Older", "更早"],
  noHistory: ["There is no history.", "没有历史记录。"],

  // Clients
  current: ["current", "已更新"],
  outdated: ["outdated", "未更新"],
  currentOf: ["{n} of {all} have what is live", "{all} 个中有 {n} 个为线上版本"],
  protocol: ["Protocol", "协议"],
  silentNodes: ["Nodes that did not say which clients they have: {n}", "未返回客户端信息的节点：{n}"],
  noListeners: ["Nobody listens to it.", "没有客户端监听。"],

  // Services
  service: ["Service", "服务"],
  findService: ["Service or group", "服务名或分组"],
  instanceAddress: ["Address of an instance", "实例地址"],
  instancesOf: ["Instances: {n}", "实例：{n}"],
  differentWeights: ["They differ; empty leaves them.", "各实例不同；留空则不变。"],
  healthy: ["Healthy", "健康"],
  unhealthy: ["Unhealthy", "不健康"],
  instances: ["Instances", "实例"],
  subscribers: ["Subscribers", "订阅者"],
  clusters: ["Clusters", "集群数"],
  inCluster: ["Cluster", "集群"],
  weight: ["Weight", "权重"],
  disabled: ["Disabled", "停用"],
  enable: ["Enable", "启用"],
  disable: ["Disable", "停用"],
  metadata: ["Metadata", "元数据"],
  metadataHint: [
    "name=value, one a line. Names that the instance registered stay, also when their line is deleted.",
    "每行一个 名称=值。实例自行注册的名称会保留，删除对应行也不会移除。",
  ],
  badMetadata: ["Line {n} is not name=value.", "第 {n} 行不是 名称=值 的形式。"],
  badWeight: ["From 0 to 10000.", "请输入 0 到 10000。"],
  kind: ["Kind", "类型"],
  ephemeral: ["ephemeral", "临时"],
  persistent: ["persistent", "持久"],
  noServices: ["No services here yet.", "这里还没有服务。"],
  noInstances: ["It has no instances.", "没有实例。"],
  noSubscribers: ["Nobody subscribed to it.", "没有订阅者。"],
  lastHealthy: [
    "Without {name} clients are given no healthy instance. Go on all the same?",
    "没有 {name}，客户端将得不到健康实例。仍要继续吗？",
  ],
  saved: ["Saved.", "已保存。"],
  clientProgram: ["Client", "客户端"],
  protected: ["So few are healthy that clients are given all.", "健康实例过少，客户端会得到全部实例。"],

  // Access
  users: ["Users", "用户"],
  noUsers: ["Nobody yet.", "暂无用户。"],
  noRoles: ["None yet: a role is made with its first permission.", "暂无角色：授予第一项权限时即创建角色。"],
  newUser: ["New user", "新建用户"],
  administrator: ["administrator", "管理员"],
  mayAnything: ["Administrator: may do anything", "管理员：拥有全部权限"],
  roles: ["Roles", "角色"],
  newRole: ["New role", "新建角色"],
  permissions: ["Permissions", "权限"],
  grant: ["Grant", "授权"],
  revoke: ["Revoke", "撤销授权"],
  resource: ["Resource", "资源"],
  resourceHint: ["such as dev:*:* or dev:orders:config/app.yml", "例如 dev:*:* 或 dev:orders:config/app.yml"],
  mayDo: ["May", "允许"],
  may_r: ["read", "读取"],
  may_w: ["write", "写入"],
  may_a: ["administer", "管理"],
  mayDoWhat: ["What {name} may do", "{name} 的权限"],
  mayNothing: ["Nothing yet.", "暂无权限。"],
  mayInPart: ["A right to a namespace may be for some of its groups only.", "对命名空间的权限可能仅限于其中部分分组。"],
  removeUserDetail: ["Its tokens end at once.", "其令牌会立即失效。"],
  issuers: ["Issuers", "签发方"],
  issuer: ["Issuer", "签发方"],
  newIssuer: ["New issuer", "新增签发方"],
  noIssuers: [
    "Nobody: add an OpenID Connect issuer, and people log in with the account that they have there.",
    "暂无。添加 OpenID Connect 签发方后，用户可使用其已有账号登录。",
  ],
  appliesTo: ["Who is meant", "适用对象"],
  login: ["login", "登录"],
  forLogin: ["People log in there by browser", "用户通过浏览器在该处登录"],
  clientId: ["Client id of this console there", "本控制台在签发方的客户端 ID"],
  returnAddresses: ["Redirect URIs that must be allowed there", "须在签发方登记的回调地址（redirect URI）"],
  returnAddressesHint: [
    "The same for each other address at which this console is opened.",
    "若还通过其他地址打开本控制台，也需逐一登记。",
  ],
  scopes: ["More scopes that it is asked for", "额外请求的范围（scope）"],
  scopesHint: [
    "with spaces between them; Entra ID, Okta and Auth0 need offline_access",
    "以空格分隔；Entra ID、Okta 和 Auth0 需要 offline_access",
  ],
  audience: ["Audience of its tokens", "令牌的受众（aud）"],
  claims: ["What its token must say", "令牌须包含的声明"],
  claimsHint: [
    "NAME=PATTERN, one a line, such as groups=shop or sub=*",
    "每行一个 名称=模式，例如 groups=shop 或 sub=*",
  ],
  issuerHint: ["such as https://login.example.org/realms/shop", "例如 https://login.example.org/realms/shop"],
  removeIssuerDetail: ["Whoever has come in by it is logged out at once.", "通过它登录的所有人会立即退出。"],
  authNotEnforced: [
    "Rights do not count in this cluster yet: see quorate auth.",
    "此集群尚未启用权限控制：参见 quorate auth。",
  ],

  // Search
  onlyIn: ["Only in {name}", "仅在 {name} 中"],
  moreLines: ["more lines", "更多匹配行"],
  searchAll: ["Name, text or address", "名称、内容或地址"],

  // Cluster
  role: ["Role", "角色"],
  leader: ["leader", "领导者"],
  follower: ["follower", "跟随者"],
  learner: ["learner", "学习者"],
  reachable: ["reachable", "可达"],
  unreachable: ["unreachable", "不可达"],
  behind: ["Behind", "落后"],
  entries: ["{n} entries", "{n} 条"],
  release: ["Release", "版本"],
  connections: ["Connections", "连接数"],
  makeLeader: ["Make leader", "设为领导者"],
  makeLeaderDetail: ["{name} leads the cluster. Writes wait for a moment.", "{name} 将成为领导者。写入会短暂等待。"],
  handedOver: ["{name} leads.", "{name} 已成为领导者。"],
  thisNode: ["this node", "本节点"],
  revision: ["Revision", "修订号"],
  nodes: ["Nodes", "节点"],
  healthyInstances: ["Healthy instances", "健康实例"],
  noLeader: ["There is no leader: nothing can be written.", "没有领导者：无法写入。"],
  problems: ["To be looked at", "需要处理"],

  // Namespaces
  newNamespace: ["New namespace", "新建命名空间"],
  namespaceId: ["Id", "ID"],
  idHint: ["letters, digits, - and _; empty for a made-up one", "字母、数字、- 和 _；留空则自动生成"],
  rename: ["Rename", "重命名"],
  removeNamespace: ["Delete the namespace {name}?", "删除命名空间 {name}？"],
  removeEmpty: ["It holds no configurations.", "其中没有配置。"],
  removeStopped: [
    "Somebody has changed something in it meanwhile, which was not deleted: look at it again.",
    "期间有人修改了其中的内容，该内容未被删除，请重新查看。",
  ],
  removeServices: [
    "Services that are registered there: {n}. They stay for as long as their instances do.",
    "其中已注册的服务：{n}。只要实例仍在，服务就会保留。",
  ],
  removeFull: [
    "Configurations that are deleted with it: {n}. Write {id} to confirm.",
    "其中的 {n} 个配置会一并删除。请输入 {id} 确认。",
  ],
} as const satisfies Record<string, readonly [en: string, zh: string]>;

export type MessageKey = keyof typeof MESSAGES;

/** The placeholder names in a message. */
type Placeholders<T extends string> = T extends `${string}{${infer Name}}${infer Rest}`
  ? Name | Placeholders<Rest>
  : never;
type IfSame<A, B, T> = [A] extends [B] ? ([B] extends [A] ? T : never) : never;

/** Resolves to `never` unless both translations have the same placeholders. */
type Complete<T extends readonly [string, string]> = IfSame<
  Placeholders<T[0]>,
  Placeholders<T[1]>,
  readonly [string, string]
>;
const CHECKED_MESSAGES: { [W in MessageKey]: Complete<(typeof MESSAGES)[W]> } = MESSAGES;

export type Language = "en" | "zh";

const preferred: Language = navigator.language.startsWith("zh") ? "zh" : "en";
export const language = signal<Language>(loadPreference("language", ["en", "zh"]) ?? preferred);

export function setLanguage(other: Language): void {
  language.value = other;
  savePreference("language", other);
}

/** Returns a message in the current language, with its placeholders filled in. */
export function t(key: MessageKey, values: Record<string, string | number> = {}): string {
  const text = CHECKED_MESSAGES[key][language.value === "zh" ? 1 : 0];
  return text.replace(/\{(\w+)\}/g, (placeholder, name: string) => {
    const value = values[name];
    return typeof value === "number" ? formatNumber(value) : (value ?? placeholder);
  });
}

const locale = computed(() => (language.value === "zh" ? "zh-CN" : "en"));
const lists = computed(() => new Intl.ListFormat(locale.value));
const numbers = computed(() => new Intl.NumberFormat(locale.value));
const dates = computed(() => new Intl.DateTimeFormat(locale.value, { dateStyle: "medium", timeStyle: "medium" }));
const spans = computed(() => new Intl.RelativeTimeFormat(locale.value, { numeric: "auto" }));

export const formatNumber = (value: number): string => numbers.value.format(value);
/** Formats items as a list in a sentence, such as "a, b, and c". */
export const formatList = (all: Iterable<string>): string => lists.value.format(all);
export const formatDateTime = (ms: number): string => dates.value.format(ms);

const times = computed(() => new Intl.DateTimeFormat(locale.value, { timeStyle: "short" }));
const days = computed(() => new Intl.DateTimeFormat(locale.value, { dateStyle: "full" }));
const DAY_MS = 86_400_000;

export const formatTime = (ms: number): string => times.value.format(ms);

/** Formats the date as "Today", "Yesterday" or in full. */
export function formatDay(ms: number): string {
  const name = days.value.format(ms);
  if (name === days.value.format(Date.now())) return t("today");
  return name === days.value.format(Date.now() - DAY_MS) ? t("yesterday") : name;
}

const STEPS = [
  ["second", 60],
  ["minute", 60],
  ["hour", 24],
  ["day", 30],
  ["month", 12],
] as const;

/** Formats a timestamp relative to now, such as "5 minutes ago". */
export function formatRelativeTime(ms: number): string {
  let span = (ms - Date.now()) / 1000;
  if (Math.abs(span) < 5) return t("justNow");
  for (const [unit, next] of STEPS) {
    if (Math.abs(span) < next) return spans.value.format(Math.round(span), unit);
    span /= next;
  }
  return spans.value.format(Math.round(span), "year");
}
