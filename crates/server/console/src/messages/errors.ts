// English and Chinese text of server errors, by error code. `{reason}` is the server's own text.

export const ERRORS = {
  errorNoResponseToWrite: [
    "The server did not respond, so the request may or may not have been applied. Check the result before you retry.",
    "服务器没有响应，无法确定请求是否已生效。请先确认结果再重试。",
  ],
  errorUnauthenticated: ["Your session has ended. Log in again.", "登录已失效，请重新登录。"],
  errorCrossSite: [
    "The request was rejected as cross-site. If you use a reverse proxy, make it forward the Host header.",
    "请求被判定为跨站请求而遭拒绝。如果使用了反向代理，请让它转发 Host 请求头。",
  ],
  errorHostNotAllowed: [
    "The node does not accept this host name. Add it to the setting allowed_hosts.",
    "节点不接受此主机名。请将其加入 allowed_hosts 设置。",
  ],
  errorInvalidCredentials: ["Incorrect username or password.", "用户名或密码错误。"],
  errorAuthUnavailable: [
    "The server cannot verify credentials at the moment. Try again later.",
    "服务器暂时无法验证身份，请稍后重试。",
  ],
  errorOidcDenied: ["Login denied: {reason}", "登录被拒绝：{reason}"],
  errorOidcProvider: ["The request to the identity provider failed: {reason}", "请求身份提供商失败：{reason}"],
  errorStarting: ["The node is starting. Try again in a moment.", "节点正在启动，请稍后重试。"],
  errorNoLeader: [
    "The cluster has no leader, so the request was not processed. Check that a majority of the nodes is running.",
    "集群当前没有 Leader，请求未被处理。请确认多数节点正在运行。",
  ],
  errorNoQuorum: [
    "Quorum lost: a majority of the nodes did not confirm the change. Check the result after the cluster recovers.",
    "集群已失去多数派：变更未得到多数节点确认。请在集群恢复后确认结果。",
  ],
  errorOutcomeUnknown: [
    "Outcome unknown: the change may have been applied. Check the result before you retry.",
    "结果未知：变更可能已生效。请先确认结果再重试。",
  ],
  errorDataQuota: [
    "The cluster's data quota is full. Nothing was saved. Delete unused data, or raise the quota.",
    "集群的数据配额已满，未保存任何内容。请删除不再使用的数据，或提高配额。",
  ],
  errorDiskFull: [
    "The disk is full, so nothing was changed. Free disk space on the nodes.",
    "磁盘已满，未做任何变更。请释放节点的磁盘空间。",
  ],
  errorOverloaded: ["The server is overloaded. Try again later.", "服务器负载过高，请稍后重试。"],
  errorRateLimited: ["Too many requests. Try again in a moment.", "请求过于频繁，请稍后重试。"],
  errorUnknownRoute: [
    "The node has no route {route}. If an upgrade is in progress, try again after it has finished.",
    "节点没有接口 {route}。如果正在升级，请在升级完成后重试。",
  ],
  errorFeatureLevel: [
    "This operation requires feature level {required}, but the cluster is at level {current}. Upgrade all nodes first.",
    "此操作需要功能级别 {required}，而集群当前为 {current}。请先升级所有节点。",
  ],
  errorUnavailable: ["Temporarily unavailable: {reason}", "服务暂时不可用：{reason}"],
  errorConflict: ["Conflict: {reason}", "操作冲突：{reason}"],
  errorNotFound: ["Not found: {reason}", "资源不存在：{reason}"],
  errorUserNotFound: ['User "{name}" does not exist.', "用户“{name}”不存在。"],
  errorNamespaceNotFound: ["The namespace does not exist.", "命名空间不存在。"],
  errorServiceNotFound: ["The service does not exist.", "服务不存在。"],
  errorInstanceNotFound: ["The instance does not exist.", "实例不存在。"],
  errorRolloutNotFound: ["Rollout #{name} does not exist or is no longer retained.", "发布单 #{name} 不存在或已被清理。"],
  errorExists: ["The resource already exists.", "资源已存在。"],
  errorUserExists: ['User "{name}" already exists.', "用户“{name}”已存在。"],
  errorRoleBindingExists: ['The user already has the role "{name}".', "该用户已绑定角色“{name}”。"],
  errorIssuerExists: ['Identity provider "{name}" already exists.', "身份提供商“{name}”已存在。"],
  errorNamespaceExists: ["A namespace with this ID already exists.", "该命名空间 ID 已存在。"],
  errorServiceExists: ["A service with this name already exists in the group.", "该分组中已存在同名服务。"],
  errorInUse: [
    "The resource is in use, or the limit for this kind of resource has been reached.",
    "资源正在使用中，或此类资源的数量已达上限。",
  ],
  errorNamespaceInUse: [
    "The namespace still contains configurations. Delete them first.",
    "命名空间中仍有配置，请先删除这些配置。",
  ],
  errorServiceInUse: ["The service still has instances. Deregister them first.", "服务下仍有实例，请先注销这些实例。"],
  errorInvalidContent: ["The content was rejected: {reason}", "配置内容校验失败：{reason}"],
  errorSyntax: [
    "Syntax error at line {line}, column {column}: {reason}",
    "第 {line} 行第 {column} 列有语法错误：{reason}",
  ],
  errorInvalidRequest: ["Invalid request: {reason}", "请求无效：{reason}"],
  errorInvalidArchive: ["Cannot import the archive: {reason}", "无法导入该压缩包：{reason}"],
  errorTooLarge: ["A size limit was exceeded: {reason}", "超出大小限制：{reason}"],
  errorGroupQuota: ['Group "{group}" has reached its configuration quota.', "分组“{group}”的配置数量已达配额上限。"],
  errorNamespaceQuota: [
    'Namespace "{namespace}" has reached its configuration quota.',
    "命名空间“{namespace}”的配置数量已达配额上限。",
  ],
  errorSizeQuota: [
    "The content exceeds the size limit of its namespace or group.",
    "配置内容超出了所在命名空间或分组的大小限制。",
  ],
  errorTooManyGrayReleases: [
    "A configuration can have at most {limit} gray releases. Stop one first.",
    "每个配置最多只能有 {limit} 个灰度发布，请先停止其中一个。",
  ],
  errorHistoryUnreadable: [
    "This node cannot read the history entry. Try another node.",
    "本节点无法读取该历史版本，请尝试其他节点。",
  ],
  errorFeatureDisabled: ["This feature is turned off on this node: {reason}", "此节点已关闭该功能：{reason}"],
  errorNotSupported: ["This operation is not supported: {reason}", "不支持此操作：{reason}"],
  errorInternal: ["Internal server error: {reason}", "服务器内部错误：{reason}"],
  errorQuota: ["A limit was reached: {reason}", "已达上限：{reason}"],
  errorApprovalRequired: [
    "The policy requires approval to change {dataId}. Request it from the configuration's page.",
    "发布策略要求 {dataId} 的变更经过审批。请在该配置的页面提交审批。",
  ],
  errorRolloutRequired: [
    "The policy requires a staged rollout to change {dataId}. Start it from the configuration's page.",
    "发布策略要求分批发布 {dataId}。请在该配置的页面发起。",
  ],
  errorFrozen: ["{dataId} is frozen until {time}.", "{dataId} 处于封网期，至 {time} 结束。"],
  errorInRollout: [
    "Rollout #{rollout} is in progress and blocks other changes. Wait for it to complete, or abort it.",
    "发布单 #{rollout} 正在进行，期间不能提交其他变更。请等待其完成，或将其中止。",
  ],
  errorOpenRollout: [
    "Rollout #{rollout} also changes this configuration. Wait for it to end, or abort it.",
    "发布单 #{rollout} 也将变更此配置。请等待其完成，或将其中止。",
  ],
  errorRolloutState: ["The rollout does not allow this action now: {reason}", "发布单当前不允许此操作：{reason}"],
  errorCursorExpired: ["The events since that point are no longer retained.", "该位置之后的事件已不再保留。"],
  errorEndpointNotFound: ['Endpoint "{name}" does not exist.', "端点“{name}”不存在。"],
  errorWebhookNotFound: ['Webhook "{name}" does not exist.', "Webhook“{name}”不存在。"],
  errorEndpointLimit: [
    "The cluster has the maximum number of endpoints. Delete one first.",
    "端点数量已达上限，请先删除一个。",
  ],
  errorWebhookLimit: [
    "The cluster has the maximum number of webhooks. Delete one first.",
    "Webhook 数量已达上限，请先删除一个。",
  ],
  errorNothingToSkip: ["The webhook has no undelivered event.", "该 Webhook 没有待投递的事件。"],
  errorNoClusterSecret: [
    "To store a secret, first set cluster_secret_file on every node.",
    "保存密钥前，请先在每个节点上设置 cluster_secret_file。",
  ],
  errorBeforeHistory: [
    "The history starts at {time}. For an earlier time, restore from a backup.",
    "历史记录始于 {time}。如需更早的时间，请从备份恢复。",
  ],
  errorFutureTime: ["This time is ahead of the cluster's clock.", "该时间晚于集群的当前时间。"],
  errorFutureRevision: ["This revision does not exist. The latest is {last}.", "该版本号不存在，最新的是 {last}。"],
  errorLostRevision: [
    "The cluster was restored from a backup that ends at revision {last}. Use that revision, or a later backup.",
    "集群曾从备份恢复，该备份止于版本号 {last}。请使用该版本号或更新的备份。",
  ],
  errorAmbiguousTime: [
    "The leader's clock was changed, so this time is ambiguous. Enter a revision from {first} to {last}.",
    "Leader 的时钟曾被调整，无法确定该时间点。请输入 {first} 到 {last} 之间的版本号。",
  ],
} as const;
