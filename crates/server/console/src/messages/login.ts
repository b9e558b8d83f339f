// English and Chinese text of the login page and the account menu.

export const LOGIN = {
  logIn: ["Log in", "登录"],
  logOut: ["Log out", "退出登录"],
  leavesDrafts: ["Logging out discards your unpublished drafts ({n}).", "退出登录将丢弃未发布的草稿（{n} 个）。"],
  logoutFailed: ["You are still logged in. {reason}", "未能退出登录。{reason}"],
  logoutIncomplete: [
    "This browser is logged out, but the cluster could not revoke the session. A copy of the session cookie stays valid until it expires.",
    "本浏览器已退出登录，但集群未能吊销该会话。会话 Cookie 的副本在过期前仍然有效。",
  ],
  myPermissions: ["My permissions", "我的权限"],
  user: ["User", "用户"],
  loginUsername: ["Username", "用户名"],
  password: ["Password", "密码"],
  loginBlocked: [
    "Too many wrong passwords. Logins of this user from your address are blocked for up to 10 minutes.",
    "密码错误次数过多，该用户从此地址的登录已被阻止，最长 10 分钟。",
  ],
  sessionEnded: ["Your session has ended. Log in again to continue.", "登录已失效，请重新登录后继续。"],
  logInAt: ["Log in with {name}", "使用 {name} 登录"],
  orPassword: ["or", "或"],
  loggingIn: ["Logging in…", "正在登录…"],
  loginFromOtherTab: [
    "This login was not started in this tab. Log in again.",
    "此次登录不是在本标签页中发起的，请重新登录。",
  ],
  otherUser: ["The request was canceled because another user has logged in.", "已有其他用户登录，请求已取消。"],
  canceledByLogout: ["The request was canceled because you logged out.", "已退出登录，请求已取消。"],
  changePassword: ["Change password", "修改密码"],
  newPassword: ["New password", "新密码"],
  repeatPassword: ["Confirm new password", "确认新密码"],
  passwordsDiffer: ["The passwords do not match.", "两次输入的密码不一致。"],
  passwordChanged: ["Password changed.", "密码已修改。"],
} as const;
